package main

import (
	"crypto/subtle"
	"encoding/json"
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/queue"
)

// newRoutes returns all pages of the shop.
func newRoutes(client *queue.Client, orders *Orders, health http.Handler, password string) (http.Handler, error) {
	admin := login{password}
	jobs, err := dashboard.Mount(client, dashboard.MountOptions{BasePath: "/admin/jobs", Authorize: admin.user})
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("/admin/jobs/", admin.require(jobs))
	mux.Handle("GET /admin/metrics", admin.require(promhttp.Handler()))
	mux.Handle("GET /livez", health)
	mux.Handle("GET /readyz", health)
	mux.Handle("POST /orders", placeOrder(orders))
	return mux, nil
}

// placeOrder takes an order. A repeated request changes nothing.
func placeOrder(orders *Orders) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in Invoice
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&in); err != nil || in.Order < 1 {
			http.Error(w, `send JSON such as {"order":17,"to":"ada@example.org"}`, http.StatusBadRequest)
			return
		}
		if err := orders.Place(r.Context(), in); err != nil {
			slog.ErrorContext(r.Context(), "order failed", "order", in.Order, "error", err)
			http.Error(w, "please try again", http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusAccepted)
	}
}

// login takes the place of your application's sessions. It knows only the user admin.
type login struct{ password string }

// user tells the dashboard who sent a request. A user without roles may do nothing.
func (l login) user(r *http.Request) dashboard.User {
	name, password, _ := r.BasicAuth()
	if name != "admin" || subtle.ConstantTimeCompare([]byte(password), []byte(l.password)) != 1 {
		return dashboard.User{}
	}
	return dashboard.User{Name: name, Roles: []dashboard.Role{dashboard.Read, dashboard.Payload, dashboard.Operate}}
}

// require asks strangers to log in.
func (l login) require(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.user(r).Name == "" {
			w.Header().Set("WWW-Authenticate", `Basic realm="shop"`)
			http.Error(w, "please log in", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
