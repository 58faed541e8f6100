// Package plan decides which steps a command of "kelpie machines" takes. Its input is the facts that a script has
// collected on each host, which this file defines and parses. Its output is a Plan, which package hosts carries
// out. It does no I/O itself, so it can be tested without any machine.
//
// A plan is derived from what the hosts have now, and leaves out what is done already. That is why an operator can
// continue an interrupted command by running it again.
package plan

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// Host is one host of a command.
type Host struct {
	Name     string // as ssh takes it, such as root@vm1
	Chosen   string // the address that the operator gave as NAME=ADDRESS, or ""
	IsServer bool   // it is one of the first three hosts, which run Redis
	Facts
}

// Facts are what the shell function "look" (hosts/scripts/look.sh) has found on a host.
type Facts struct {
	Connection     string   // the address that ssh has connected to
	Addresses      []string // all IP addresses of the host
	IsSupported    bool     // it has apt, and a systemd that is new enough
	HasTimeService bool
	Arch           string
	MemoryMB       int64

	Version  string // the version of the package kelpie; "" if that is missing, half installed, or cannot run Redis
	Kept     string // SHA-256 of the host's copy of that .deb file, or ""
	HasRedis bool

	Installed    string   // its address in the installation, or ""
	Machines     []string // the addresses of the three machines as this host knows them, sorted
	IsConfigured bool     // kelpie.yaml has the address of Redis; false again after a purge of the package
	HTTP         string   // the address on which its node serves HTTP
	HasTLS       bool     // its node has a certificate
	Nodes        []Node
	Settings     string   // the text of its kelpie.yaml
	Applied      string   // the settings that it last got from the operator's file
	OwnAddress   []string // names of nodes that do not take the address of Redis from the usual file

	Agent unit.Facts // about the agent that runs its crontabs

	IsSecure, HasPeer bool // its Redis uses TLS; it has the user "peer", as which servers log in to each other
	HasAuthorities    bool // the files of both certificate authorities are intact, though perhaps expired
	HasBadRedisCert   bool // a certificate or an authority is damaged, or has expired
	HasBadNodeCert    bool
	Tokens            []access.Token // from its first token file
	OtherTokens       []access.Token // from its other token files
	PlainTokens       []string       // names of tokens that still arrive without TLS, during a move to TLS
	Login             string         // a digest of the password of its nodes
	LiveNodes         []LiveNode     // the nodes of the whole cluster; only the master reports them
	Clients           []Client       // the programs that are connected to its Redis

	HasData, IsReplica bool
	IsMaster           bool // its Redis says so now
	UsedMemoryMB       int64
	HasFormerData      bool  // it has backups, or data files that were set aside
	FreeMB, UsedMB     int64 // free disk space, and the size of the folder of Redis
	HasNoInodes        bool
	MaxMemoryMB        int64 // in redis.conf, or 0
	DiskLimitMB        int64 // the most maxmemory that the disks allowed at the installation, or 0
	ChosenLimitMB      int64 // the maxmemory that the operator chose with --maxmemory, or 0
	Backups            []Backup

	HasOtherRedis, HasOtherNode bool // a Redis or a node that "kelpie machines" did not set up
	IsUnmovable                 bool // that node uses Sentinels, a cluster or another database than 0
	// OldRedis is the state of Debian's own Redis, if that has an append-only file: running, stopped or "".
	OldRedis string

	IsUnproven bool   // an upgrade has not ended here
	IsMoving   bool   // a move from one Redis has not ended
	Restore    string // "checked ID" or "placed ID", if the restore of a backup has come so far
	Restarted  string // "restart" or "reboot", if an unfinished command of that kind is done with this host

	HasPausedQueues bool // a restore has paused the queues
	Unfinished      []Unfinished
	Operator        string // who holds its lock, and since when

	Change    string   // the id of a move to TLS or of a rotation that is not finished
	Replacing string   // "ID OLD NEW" with the old and the new address, while a replacement is unfinished
	Done      []string // "ID STAGE" for each stage of a change that this host has passed: see change.go
}

// Client is a program that is connected to Redis.
type Client struct{ Address, User string }

// LiveNode is a node that Redis knows. Address is the address on which it gossips, or "".
type LiveNode struct{ Name, Address string }

// Node is a systemd unit of a node, which is running or enabled.
type Node struct {
	Unit, Config, Name string
	State              string // running, stopped, or outdated if its program was replaced
}

// Backup is one of the backups on a machine.
type Backup struct {
	Name string    `json:"name"`
	Host string    `json:"host"`
	Size int64     `json:"size"`
	Time time.Time `json:"time"`
}

// ReadFacts parses the output of the shell function "look". Each line is the name of a fact, followed by its value
// if it has one. The last line is "looked", without which the output counts as cut off.
func (h *Host) ReadFacts(output string) error {
	f, isWhole, tokens := &h.Facts, false, &h.Tokens
	texts := map[string]*string{
		"connection": &f.Connection, "arch": &f.Arch, "version": &f.Version, "kept": &f.Kept, "address": &f.Installed,
		"http": &f.HTTP, "old-redis": &f.OldRedis, "restarted": &f.Restarted, "restore": &f.Restore, "replacing": &f.Replacing,
		"login": &f.Login, "operator": &f.Operator,
	}
	flags := map[string]*bool{
		"supported": &f.IsSupported, "time-service": &f.HasTimeService, "redis": &f.HasRedis, "configured": &f.IsConfigured, "tls": &f.HasTLS,
		"data": &f.HasData, "master": &f.IsMaster, "replica": &f.IsReplica, "former-data": &f.HasFormerData, "other-redis": &f.HasOtherRedis,
		"other-node": &f.HasOtherNode, "unmovable": &f.IsUnmovable, "unproven": &f.IsUnproven, "moving": &f.IsMoving, "looked": &isWhole,
		"secure": &f.IsSecure, "peer": &f.HasPeer, "no-inodes": &f.HasNoInodes, "paused": &f.HasPausedQueues,
		"authorities": &f.HasAuthorities, "bad-redis-cert": &f.HasBadRedisCert, "bad-node-cert": &f.HasBadNodeCert,
	}
	numbers := map[string]*int64{
		"memory": &f.MemoryMB, "used-memory": &f.UsedMemoryMB, "free": &f.FreeMB, "used": &f.UsedMB,
		"maxmemory": &f.MaxMemoryMB, "disk-limit": &f.DiskLimitMB, "chosen-limit": &f.ChosenLimitMB,
	}
	lists := map[string]*[]string{"done": &f.Done, "own-address": &f.OwnAddress}
	for line := range strings.Lines(output) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch words := strings.Fields(value); {
		case texts[name] != nil:
			*texts[name] = value
		case flags[name] != nil:
			*flags[name] = true
		case numbers[name] != nil:
			*numbers[name] = number(value)
		case name == "addresses":
			f.Addresses = words
		case name == "machines":
			f.Machines = slices.Sorted(slices.Values(words))
		case name == "node" && len(words) == 4:
			f.Nodes = append(f.Nodes, Node{words[0], words[1], words[2], words[3]})
		case lists[name] != nil:
			*lists[name] = append(*lists[name], value)
		case name == "client" && len(words) == 2:
			f.Clients = append(f.Clients, Client{words[0], words[1]})
		case name == "tokens":
			valid, _ := access.ParseTokens(decode(value)) // a node skips invalid lines too
			*tokens, tokens = append(*tokens, valid...), &f.OtherTokens
		case name == "backup" && len(words) == 3:
			f.Backups = append(f.Backups, Backup{words[0], h.Name, number(words[1]), time.Unix(number(words[2]), 0).UTC()})
		default:
			f.readEncoded(name, decode(value))
		}
	}
	if !isWhole {
		return errors.New("its facts have not arrived whole")
	}
	return nil
}

func decode(value string) []byte {
	text, _ := base64.StdEncoding.DecodeString(value)
	return text
}

// readEncoded reads a fact that arrived in base64, because it is a whole file or the JSON output of a command. Any
// of these may be empty on a host, which gives the zero value.
func (f *Facts) readEncoded(name string, text []byte) {
	switch name {
	case "settings":
		f.Settings = string(text)
	case "applied":
		f.Applied = string(text)
	case "unfinished":
		f.Unfinished = ParseUnfinished(string(text))
	case "agent":
		f.Agent = fromJSON[unit.Facts](text)
	case "change":
		f.Change = fromJSON[struct{ ID string }](text).ID
	case "status":
		f.PlainTokens = fromJSON[struct {
			Tokens []string `json:"plain_tokens"`
		}](text).Tokens
	case "live-nodes":
		f.LiveNodes = fromJSON[[]LiveNode](text)
	}
}

func fromJSON[T any](text []byte) (v T) {
	_ = json.Unmarshal(text, &v)
	return v
}

// number parses an integer, and returns 0 if the text is not a number.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// Address returns the address on which the host listens, or will.
func (h Host) Address() string { return cmp.Or(h.Chosen, h.Installed, h.Connection) }

// hasCopy reports whether the host holds a copy of this installation's data, as opposed to the data of some other
// Redis.
func (h Host) hasCopy() bool { return h.HasData && !h.HasOtherRedis }

func (h Host) role() string {
	if h.IsServer {
		return "server"
	}
	return "node"
}

func (h Host) units() (all []string) {
	for _, n := range h.Nodes {
		all = append(all, n.Unit)
	}
	return all
}

func (h Host) hasNode(state string) bool {
	return slices.ContainsFunc(h.Nodes, func(n Node) bool { return n.State == state })
}

// Hosts lists the three machines first, and then any hosts that run only nodes.
type Hosts []Host

// Servers is the number of machines with Redis.
const Servers = 3

// Servers returns the three machines.
func (all Hosts) Servers() Hosts { return all.where(func(h Host) bool { return h.IsServer }) }

func (all Hosts) where(holds func(Host) bool) Hosts {
	return slices.DeleteFunc(slices.Clone(all), func(h Host) bool { return !holds(h) })
}

// Named finds a host by its name. "vm1" also finds the host "root@vm1".
func (all Hosts) Named(name string) (Host, bool) {
	found := all.where(func(h Host) bool { return h.Name == name || strings.HasSuffix(h.Name, "@"+name) })
	if len(found) == 0 {
		return Host{}, false
	}
	return found[0], true
}

func (all Hosts) names() string {
	var names []string
	for _, h := range all {
		names = append(names, h.Name)
	}
	return strings.Join(names, ", ")
}

// machines returns the addresses of the three machines, sorted.
func (all Hosts) machines() (addresses []string) {
	for _, h := range all.Servers() {
		addresses = append(addresses, h.Address())
	}
	slices.Sort(addresses)
	return addresses
}

// Backups returns the daily backups of all machines, the newest first.
func (all Hosts) Backups() []Backup {
	backups := []Backup{}
	for _, h := range all {
		backups = append(backups, h.Backups...)
	}
	slices.SortStableFunc(backups, func(a, b Backup) int { return b.Time.Compare(a.Time) })
	return backups
}

// IsComplete reports whether all three machines are configured and have a node, and no move from one Redis is
// unfinished. The operator can then be assumed to have the variables for applications already.
func (all Hosts) IsComplete() bool {
	return !slices.ContainsFunc(all.Servers(), func(h Host) bool { return !h.IsConfigured || len(h.Nodes) == 0 || h.IsMoving })
}
