package machine

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Redis does not replicate its users: each of the three servers has its own ACL file. A missing right or a
// different password on a replica would go unnoticed until a failover made it the master, and then nodes or
// applications would fail. So the keeper checks its own server every 2 seconds. It tests the commands that nodes
// need with ACL DRYRUN, and compares the passwords with those on the master.

// nodeUser is the user with which the installer lets the nodes log in.
const nodeUser = "kelpie"

var nodeKeys = regexp.MustCompile(`(?m)^user ` + nodeUser + ` .*?~([^\s:*]+):\*`)

// prefix returns the key prefix of the nodes. It is taken from the key pattern of their user in users.acl, because
// the keeper has no permission to read the nodes' settings.
func (h *host) prefix() string {
	if found := nodeKeys.FindStringSubmatch(readText(h.etc, "users.acl")); found != nil {
		return found[1]
	}
	return "kelpie"
}

// watchUsers checks that the nodes and applications could work if this Redis were the master.
func (k *keeper) watchUsers(ctx context.Context) {
	const every = 2 * time.Second
	servers := k.links(redisPort, ownTimeout)
	defer servers.close()
	var checked, lacks []string
	for sleep(ctx, every) {
		own, _ := servers[k.self].ask(ctx, "acl", "list").StringSlice()
		if !slices.Equal(own, checked) {
			checked, lacks = own, k.missingRights(ctx, servers[k.self])
		}
		var users []string
		if master, _ := k.latest().newest(); master != "" && own != nil {
			theirs, _ := servers[master].ask(ctx, "acl", "list").StringSlice()
			users = lockedOut(own, theirs)
		}
		k.locked(func() { k.lacks, k.users = lacks, users })
	}
}

// missingRights returns up to five commands that nodes need, but their user may not run. If that user does not
// exist, it returns none.
func (h *host) missingRights(ctx context.Context, own *link) (lacks []string) {
	probes := h.Probes(h.prefix())
	var commands [][]any
	for _, probe := range probes {
		commands = append(commands, append([]any{"acl", "dryrun", nodeUser}, probe...))
	}
	for i, reply := range own.askAll(ctx, commands...) {
		if text, err := reply.Text(); err == nil && text != "OK" {
			lacks = append(lacks, fmt.Sprint(probes[i][0]))
		}
	}
	const most = 5
	if len(lacks) > most {
		return append(lacks[:most], "and more")
	}
	return lacks
}

// lockedOut compares the replies of this server and of the master to ACL LIST. It returns the users for whom this
// server accepts none of the passwords that the master accepts. One common password is enough, because during a
// rotation the servers have only one in common.
func lockedOut(own, master []string) (users []string) {
	here := passwordsOf(own)
	for user, passwords := range passwordsOf(master) {
		if !slices.ContainsFunc(passwords, func(p string) bool { return slices.Contains(here[user], p) }) {
			users = append(users, user)
		}
	}
	slices.Sort(users)
	return users
}

// passwordsOf returns the password hashes of each enabled user in a reply to ACL LIST.
func passwordsOf(list []string) map[string][]string {
	all := map[string][]string{}
	for _, line := range list {
		words := strings.Fields(line)
		for _, word := range words {
			if slices.Contains(words, "on") && (strings.HasPrefix(word, "#") || word == "nopass") {
				all[words[1]] = append(all[words[1]], word)
			}
		}
	}
	return all
}
