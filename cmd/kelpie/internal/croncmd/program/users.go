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
)

// User is an account of the host.
type User struct {
	ID, Group int
	Groups    []uint32
	Home      string
}

// ErrNoUser is the error of LookUp for a name that the host does not know.
var ErrNoUser = errors.New("there is no user")

// lookUpTimeout bounds the wait for a directory server.
const lookUpTimeout = 10 * time.Second

// LookUp asks the programs getent and id, since a static program cannot reach users in LDAP.
func LookUp(name string) (u User, _ error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookUpTimeout)
	defer cancel()
	entry, err := passwdEntry(ctx, name)
	if err != nil {
		return u, err
	}
	groups, err := exec.CommandContext(ctx, "id", "-G", "--", name).Output()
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
	return User{ID: int(ids[0]), Group: int(ids[1]), Groups: ids[2:], Home: entry.HomeDir}, nil
}

func passwdEntry(ctx context.Context, name string) (*user.User, error) {
	const notFound = 2 // the exit code of getent
	unknown := fmt.Errorf("%w %.40q", ErrNoUser, name)
	text, err := exec.CommandContext(ctx, "getent", "passwd", "--", name).Output()
	exit, _ := errors.AsType[*exec.ExitError](err)
	switch fields := strings.Split(string(text), ":"); {
	case errors.Is(err, exec.ErrNotFound): // as on macOS
		if entry, err := user.Lookup(name); err == nil {
			return entry, nil
		}
	case err != nil && (exit == nil || exit.ExitCode() != notFound):
		return nil, fmt.Errorf("cannot look up user %.40q: %w", name, err)
	case len(fields) >= 7 && strings.EqualFold(fields[0], name): // getent would also take a number
		return &user.User{Uid: fields[2], Gid: fields[3], HomeDir: fields[5]}, nil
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
