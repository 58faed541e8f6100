package machine

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// nodeUser is the user with which the installer lets the nodes log in.
const nodeUser = "kelpie"

var nodeKeys = regexp.MustCompile(`(?m)^user ` + nodeUser + ` .*?~([^\s:*]+):\*`)

// prefix returns the namespace of the nodes. The keeper may not read their configuration.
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

// missingRights returns the commands that the user of the nodes may not run. Without that user it finds none.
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

// lockedOut compares two replies to ACL LIST. It returns the users who can log in at the master, but
// with none of these passwords here. While a password is changed, the servers share one.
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

// passwordsOf returns the hashes of the passwords of each user who is on.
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
