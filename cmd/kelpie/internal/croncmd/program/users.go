package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
)

// A crontab entry names the user as whom it runs, so the agent needs that user's ids, groups and home folder.
// Kelpie is a static program, in which package os/user reads only /etc/passwd, and would miss users from LDAP. So
// the agent asks the host's programs getent and id, which see the same users as cron does.

// User is an account of the host.
type User struct {
	ID, Group int
	Groups    []uint32
	Home      string
	Comment   string // the GECOS field, which can set a umask
	IsExpired bool   // the account, and not only its password
}

// ErrExpired says that an entry does not start because its account has expired. Cron would not start it either.
var ErrExpired = errors.New("has expired, so its lines do not run")

// CheckExpiry returns an error with ErrExpired, or nil.
func (u User) CheckExpiry(name string) error {
	if u.IsExpired {
		return fmt.Errorf(`the account %[1]s %[2]w; delete them, or run "usermod --expiredate '' %[1]s"`, name, ErrExpired)
	}
	return nil
}

// ErrNoUser is the error of LookUp for a name that the host does not know.
var ErrNoUser = errors.New("there is no user")

// lookUpTimeout limits the wait for a directory server, such as LDAP.
const lookUpTimeout = 10 * time.Second

// LookUp returns the account with this name, or an error with ErrNoUser if there is none.
func LookUp(name string) (u User, _ error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookUpTimeout)
	defer cancel()
	entry, err := passwdEntry(ctx, name)
	if err != nil {
		return u, err
	}
	groups, err := ask(ctx, "id", "-G", name)
	if err != nil {
		return u, fmt.Errorf("cannot read the groups of user %.40q: %w", name, err)
	}
	var ids []uint32
	for _, word := range append([]string{entry.Uid, entry.Gid}, strings.Fields(string(groups))...) {
		id, err := strconv.ParseUint(word, 10, 32)
		if err != nil {
			return u, fmt.Errorf("user %.40q has the id or group %.40q, which is no number", name, word)
		}
		ids = append(ids, uint32(id))
	}
	return User{ID: int(ids[0]), Group: int(ids[1]), Groups: ids[2:], Home: entry.HomeDir, Comment: entry.Name, IsExpired: isExpired(ctx, name)}, nil
}

// ask runs one of the host's programs, and returns its output.
func ask(ctx context.Context, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = environmentWithoutToken()
	return cmd.Output()
}

// isExpired reports whether the account has expired. It returns false if the account's shadow record cannot be
// read, as for users in LDAP and for an agent that is not root.
func isExpired(ctx context.Context, name string) bool {
	const expiryField = 7 // in days since 1970; empty for never
	text, _ := ask(ctx, "getent", "shadow", name)
	fields := strings.Split(string(text), ":")
	if len(fields) <= expiryField {
		return false
	}
	day, err := strconv.ParseInt(fields[expiryField], 10, 32)
	return err == nil && day >= 0 && !time.Now().Before(time.Unix(day*24*60*60, 0))
}

func passwdEntry(ctx context.Context, name string) (*user.User, error) {
	const notFound = 2 // the exit code of getent
	unknown := fmt.Errorf("%w %s", ErrNoUser, crontab.Quote(name))
	if strings.HasPrefix(name, "-") { // it would be an option, and the getent of Alpine does not know "--"
		return nil, unknown
	}
	text, err := ask(ctx, "getent", "passwd", name)
	exit, _ := errors.AsType[*exec.ExitError](err)
	switch fields := strings.Split(string(text), ":"); {
	case errors.Is(err, exec.ErrNotFound): // as on macOS
		if entry, err := user.Lookup(name); err == nil {
			return entry, nil
		}
	case err != nil && (exit == nil || exit.ExitCode() != notFound):
		return nil, fmt.Errorf("cannot look up user %s: %w", crontab.Quote(name), err)
	// Compare the name, because getent also finds a user by number.
	case len(fields) >= 7 && strings.EqualFold(fields[0], name):
		return &user.User{Uid: fields[2], Gid: fields[3], Name: fields[4], HomeDir: fields[5]}, nil
	}
	return nil, unknown
}

// OwnName returns the name of this process's user, or its number if it has none.
var OwnName = sync.OnceValue(func() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return strconv.Itoa(os.Geteuid())
})
