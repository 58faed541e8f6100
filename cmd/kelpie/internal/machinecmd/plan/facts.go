// Package plan decides what a command of "kelpie machines" does, from facts about the hosts. It does
// no I/O. A plan has only what is left to do, so a repeated command continues.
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
	Name     string // for ssh
	Chosen   string // the address behind its name, or ""
	IsServer bool   // it is one of the first three
	Facts
}

// Facts are what the function look of the scripts has found.
type Facts struct {
	Connection     string   // the address that ssh has connected to
	Addresses      []string // all that it has
	IsSupported    bool
	HasTimeService bool
	Arch           string
	MemoryMB       int64

	Version  string // of its package of Kelpie; "" without one that can run Redis
	Kept     string // SHA-256 of the copy of that package, if it has one
	HasRedis bool

	Installed    string   // its address in the installation, or ""
	Machines     []string // the addresses of the three, sorted
	IsConfigured bool     // its node has the address of Redis; a purge of the package ends that
	HTTP         string   // address of its node
	HasTLS       bool     // its node has a certificate
	Nodes        []Node
	Settings     string   // the text of its kelpie.yaml
	Applied      string   // the settings that it has last got from the operator's file
	OwnAddress   []string // names of nodes that do not take the address of Redis from the usual file

	Agent unit.Facts // for crontabs

	IsSecure, HasPeer bool // its Redis uses TLS; it has the user peer
	HasAuthorities    bool // whole files of both, which may have expired
	HasBadRedisCert   bool // a certificate or an authority is damaged, or has expired
	HasBadNodeCert    bool
	Tokens            []access.Token // of its first token file
	OtherTokens       []access.Token
	PlainTokens       []string   // names of those that arrive in clear, during a move to TLS
	Login             string     // a digest of the password of its nodes
	LiveNodes         []LiveNode // of the whole cluster, if it is the master
	Clients           []Client   // of its Redis

	HasData, IsReplica bool
	IsMaster           bool // its Redis says so now
	UsedMemoryMB       int64
	HasFormerData      bool  // backups, or files that were set aside
	FreeMB, UsedMB     int64 // of the disk for Redis
	HasNoInodes        bool
	MaxMemoryMB        int64 // in redis.conf, or 0
	DiskLimitMB        int64 // for maxmemory, from the installation, or 0
	ChosenLimitMB      int64 // by --maxmemory, or 0
	Backups            []Backup

	HasOtherRedis, HasOtherNode bool   // from before the installation
	IsUnmovable                 bool   // that node uses Sentinels, a cluster or another database than 0
	OldRedis                    string // Debian's unit with an append-only file: running, stopped or ""

	IsUnproven bool   // an upgrade has not ended here
	IsMoving   bool   // nor has a move
	Restore    string // "checked ID" or "placed ID", if the restore of a backup has come so far
	Restarted  string // restart or reboot, if such a command has done this host and has not ended

	HasPausedQueues bool // from a restore
	Unfinished      []Unfinished
	Operator        string // who holds its lock, and since when

	Change    string   // the id of a move to TLS or of a rotation that is not finished
	Replacing string   // "ID OLD NEW", with both addresses, until a replacement has ended
	Done      []string // "ID STAGE" for each stage of those that this host has passed
}

// Client is a program that is connected to Redis.
type Client struct{ Address, User string }

// LiveNode is a node that Redis knows. Address is the address on which it gossips, or "".
type LiveNode struct{ Name, Address string }

// Node is a unit of a node that runs, or is enabled.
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

// ReadFacts parses the output of look.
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
			valid, _ := access.ParseTokens(decode(value)) // a node skips wrong lines too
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

// readEncoded reads the facts that are whole files, or the JSON of a command. A host may lack each.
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

// number returns 0 for text that is none.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// Address returns the address on which the host listens, or will.
func (h Host) Address() string { return cmp.Or(h.Chosen, h.Installed, h.Connection) }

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

// Hosts are the three machines, and then further nodes.
type Hosts []Host

// Servers is the number of machines with Redis.
const Servers = 3

// Servers returns the three machines.
func (all Hosts) Servers() Hosts { return all.where(func(h Host) bool { return h.IsServer }) }

func (all Hosts) where(holds func(Host) bool) Hosts {
	return slices.DeleteFunc(slices.Clone(all), func(h Host) bool { return !holds(h) })
}

// Named returns a host by its name, with or without the user.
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

// machines returns the addresses of the three, sorted.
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

// IsComplete reports that the operator has seen an installation end, and has its variables.
func (all Hosts) IsComplete() bool {
	return !slices.ContainsFunc(all.Servers(), func(h Host) bool { return !h.IsConfigured || len(h.Nodes) == 0 || h.IsMoving })
}
