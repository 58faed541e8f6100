package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
)

// stateDir keeps the last session of this machine. A process that gets the lock of its file
// knows that the process of that session has ended, and may mark it dead at once. A copy of
// the directory proves nothing, so the record names the boot of the machine and the file
// itself.
type stateDir struct {
	file *os.File // locked; nil without a state directory
	prev string   // session of the last process here, if that is proven
}

// lastRun is the record in the lock file.
type lastRun struct {
	Session string `json:"session"`
	Boot    string `json:"boot"`
	Device  uint64 `json:"device"`
	Inode   uint64 `json:"inode"`
}

// openStateDir takes the lock. It fails while another process has it.
func openStateDir(dir string) (*stateDir, error) {
	if dir == "" {
		return &stateDir{}, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("%w: state directory: %w", ErrConfig, err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("%w: state directory: %w", ErrConfig, err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = f.Close()
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: state directory %s: cannot be locked: %w", ErrConfig, dir, err)
		}
		return nil, fmt.Errorf("state directory %s: another process uses it", dir) // not ErrConfig: that process may exit
	}
	s := &stateDir{file: f}
	var last lastRun
	if err := json.NewDecoder(f).Decode(&last); err == nil {
		if now, err := s.here(last.Session); err == nil && now == last && last.Boot != "" {
			s.prev = last.Session
		}
	}
	return s, nil
}

// here returns the record that this file would get now.
func (s *stateDir) here(session string) (lastRun, error) {
	info, err := s.file.Stat()
	if err != nil {
		return lastRun{}, err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return lastRun{}, fmt.Errorf("no inode for %s", s.file.Name())
	}
	return lastRun{session, bootID(), uint64(st.Dev), uint64(st.Ino)}, nil
}

// record writes down the session before it registers.
func (s *stateDir) record(session string) error {
	if s.file == nil {
		return nil
	}
	r, err := s.here(session)
	if err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if _, err := s.file.WriteAt(b, 0); err != nil { // overwriting works even on a full disk
		return fmt.Errorf("state directory: %w", err)
	}
	if err := s.file.Truncate(int64(len(b))); err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	return s.file.Sync()
}

func (s *stateDir) close() {
	if s.file != nil {
		_ = syscall.Flock(int(s.file.Fd()), syscall.LOCK_UN) // a child that is just starting has a copy of the descriptor
		_ = s.file.Close()
	}
}

// bootID changes with every boot of the machine. It is "" if the system does not tell.
func bootID() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if runtime.GOOS == "darwin" {
		id, err = exec.Command("/usr/sbin/sysctl", "-n", "kern.bootsessionuuid").Output()
	}
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(id))
}
