// Package cmdnode lets a node find out whether the kelpie command runs it, or an application. The command's mark
// travels in the context of Run, so that node.Config needs no field that only the command sets.
//
// The two sorts of nodes differ mainly in their logs. The command has flags, and its log belongs to the node. An
// application sets the fields of node.Config, and its log has more important things to say than that a job has
// started. Besides, only in an application does a checksum of the executable identify the release of the handlers
// (see node/release.go).
package cmdnode

import (
	"context"
	"strings"
)

type key struct{}

// With returns a context that marks the node that runs with it as a node of the command.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Is reports whether the context has the mark.
func Is(ctx context.Context) bool { return ctx.Value(key{}) != nil }

// fieldsForFlags lists a flag before any shorter flag that it begins with.
var fieldsForFlags = strings.NewReplacer(
	"--gossip-advertise", "Config.Advertise",
	"--gossip-key", "Config.GossipKeys",
	"--gossip", "Config.Gossip",
	"--http-tokens", "Config.HTTPTokens",
	"--join", "Config.Join",
	"--name", "Config.Name or Config.Instance",
	"--prefix", "Config.Prefix",
)

// Advice returns a text that names flags of "kelpie node" in the form that its reader can follow.
// For an application, "give each node its own --prefix" becomes "give each node its own Config.Prefix".
func Advice(ctx context.Context, text string) string {
	if Is(ctx) {
		return text
	}
	return fieldsForFlags.Replace(text)
}
