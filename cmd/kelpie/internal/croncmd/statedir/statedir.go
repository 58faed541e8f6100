// Package statedir binds the state folder of "kelpie cron" to one agent and to one host.
//
// The schedules, the queue, the token and the pauses of a host all belong to its name. But cloud-init and DHCP can
// change a host's name at a reboot, which never mattered under cron. So the folder records the name, and the machine
// that had it:
//
//   - db1 comes back as ip-10-0-0-7, on the same machine. The agent goes on as db1.
//   - A copy of db1 boots as db2, on another machine. The agent becomes the new host db2.
//   - The machine cannot be identified. The host is then "in doubt" until an operator runs "kelpie cron host".
package statedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
)

const (
	lockFile = "lock"
	hostFile = "host.json"
)

// ErrInUse means that another agent runs with the folder.
var ErrInUse = errors.New("another agent uses this state folder")

// Dir is a state folder.
type Dir struct {
	Path string
	Root string // is put before the paths of the files that identify the machine; "" outside of tests
}

// Lock reserves the folder until unlock is called or the process ends. It returns no error for a folder that cannot be
// written, because the entries must run all the same. The agent reports such a folder as a fault.
func (d Dir) Lock() (unlock func(), _ error) {
	_ = os.MkdirAll(d.Path, 0o700)
	f, err := os.OpenFile(filepath.Join(d.Path, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return func() {}, nil
	}
	if errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		return nil, errors.Join(ErrInUse, f.Close())
	}
	return func() { _ = f.Close() }, nil
}

// Host says under which name an agent works.
type Host struct {
	Name    string // the host's name in Kelpie, which its schedules and its queue carry
	Present string // the name that the system has now
	InDoubt bool   // the host was called Name, and may have been renamed or cloned
}

// NamesForOn returns the host names that the option "on" of a crontab entry is matched against. A host in doubt has
// only its present name, because it may be a clone.
func (h Host) NamesForOn() []string {
	if h.InDoubt {
		return []string{h.Present}
	}
	return []string{h.Present, h.Name}
}

// record is the content of hostFile.
type record struct {
	Name    string  `json:"name"`
	Present string  `json:"present"`
	Machine machine `json:"machine"`
}

// machine has the ids that a rename leaves as they are. A field is empty if the system does not tell it.
type machine struct {
	ID       string `json:"id,omitempty"`       // /etc/machine-id; a carefully made clone gets a new one
	Hardware string `json:"hardware,omitempty"` // the product UUID; each virtual machine has its own
	Folder   string `json:"folder,omitempty"`   // the inode of the state folder, which a copy does not keep
}

// containerMarks are files that exist in a container. The hardware does not identify a container, because its
// clones on the same host see the same hardware.
var containerMarks = []string{"/run/systemd/container", "/.dockerenv", "/run/.containerenv"}

func (d Dir) machine() (m machine) {
	read := func(path string) string {
		text, _ := os.ReadFile(d.Root + path)
		return strings.TrimSpace(string(text))
	}
	m.ID = read("/etc/machine-id")
	if !slices.ContainsFunc(containerMarks, func(path string) bool { _, err := os.Stat(d.Root + path); return err == nil }) {
		m.Hardware = read("/sys/class/dmi/id/product_uuid") // only root may read it
	}
	var info syscall.Stat_t
	if syscall.Stat(d.Path, &info) == nil {
		m.Folder = fmt.Sprint(info.Ino)
	}
	return m
}

func (m machine) differsFrom(other machine) bool {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	return differ(m.ID, other.ID) || differ(m.Hardware, other.Hardware) || differ(m.Folder, other.Folder)
}

// Host judges the present name of the system against the record. It writes nothing.
func (d Dir) Host(present string) Host {
	var r record
	text, _ := os.ReadFile(filepath.Join(d.Path, hostFile))
	if json.Unmarshal(text, &r) != nil || r.Name == "" { // the first start
		return Host{Name: present, Present: present}
	}
	now := d.machine()
	hasSameHardware := now.Hardware != "" && now.Hardware == r.Machine.Hardware
	switch {
	case present == r.Present || present == r.Name: // also after a restore on another machine
		return Host{Name: r.Name, Present: present}
	case now.differsFrom(r.Machine):
		return Host{Name: present, Present: present}
	}
	return Host{Name: r.Name, Present: present, InDoubt: !hasSameHardware && !isShortAndFull(present, r.Present)}
}

// isShortAndFull reports whether two names differ only in that one has a domain, as db1 and db1.example.com do.
func isShortAndFull(a, b string) bool {
	return strings.HasPrefix(a, b+".") || strings.HasPrefix(b, a+".")
}

// DecidedAt returns when Decide was last called, or the zero time.
func (d Dir) DecidedAt() time.Time {
	info, err := os.Stat(filepath.Join(d.Path, hostFile))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// Decide records that the system that is now called "present" has the given name in Kelpie. The host is then no
// longer in doubt.
func (d Dir) Decide(name, present string) error {
	text, _ := json.Marshal(record{name, present, d.machine()}) // plain fields: cannot fail
	return atomicfile.Write(filepath.Join(d.Path, hostFile), append(text, '\n'), 0o600)
}
