package command

import (
	"errors"
	"syscall"
)

// checkSystem makes New fail. The other functions here only let an application compile on Windows.
func checkSystem() error {
	return errors.New("programs cannot run as handlers on Windows, which lacks process groups: use WSL")
}

func attributes() *syscall.SysProcAttr { return nil }

func kill(int, syscall.Signal) error { return errors.ErrUnsupported }

func makeFIFO(string) error { return errors.ErrUnsupported }

func highestOfNextFiles(int) (int, error) { return 0, errors.ErrUnsupported }
