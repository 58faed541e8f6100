package dashboard_test

import (
	"log"
	"net/http"

	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/queue"
)

// These belong to the application.
var (
	jobs        *queue.Client
	currentUser func(*http.Request) (name string, isAdmin bool)
)

func ExampleMount() {
	admin, err := dashboard.Mount(jobs, dashboard.MountOptions{
		BasePath: "/admin/jobs",
		Authorize: func(r *http.Request) dashboard.User {
			name, isAdmin := currentUser(r)
			if !isAdmin {
				return dashboard.User{}
			}
			return dashboard.User{Name: name, Roles: []dashboard.Role{dashboard.Read, dashboard.Payload, dashboard.Operate}}
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer admin.Close()
	http.Handle("/admin/jobs/", admin)
	log.Print(http.ListenAndServe("127.0.0.1:8080", nil))
}
