package command

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

func TestOnlyALackOfDescriptorsReturnsTheJob(t *testing.T) {
	t.Parallel()
	for errno, remedy := range map[syscall.Errno]string{syscall.EMFILE: "LimitNOFILE", syscall.ENFILE: "fs.file-max", syscall.ENOENT: ""} {
		err := returnIfOutOfFiles(fmt.Errorf("$KELPIE_SAVED cannot be made: %w", &fs.PathError{Op: "open", Path: "saved", Err: errno}))
		// A job with one attempt has not started, so it also survives a stop or a timeout at that moment.
		for _, cause := range []error{nil, queue.ErrShutdown, queue.ErrSessionLost, queue.ErrTimeout} {
			result := (&jobrun.Claim{Info: queue.Info{Attempt: 1, MaxAttempts: 1}}).Judge("n1", cause, err)
			if isReturned := result.Verb == jobdata.OutcomeRelease; isReturned != (remedy != "") {
				t.Errorf("%v, with the cause %v: the job is %v", errno, cause, result.Verb)
			}
		}
		if !strings.Contains(err.Error(), remedy) || remedy == "" && !errors.Is(err, errno) {
			t.Errorf("%v became %v", errno, err)
		}
	}
}
