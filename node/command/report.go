package command

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/kelpiehq/kelpie/queue"
)

// reportFiles are the files for the result and the progress of one program. The progress file is
// a named pipe, so it never grows, and a program may open it again for each line.
type reportFiles struct {
	result, progress string // paths
	add              string // path, if the step of a flow declares it
	dir              string
	pipe             *os.File
	lastLine         string // close writes it, to end the reader after all lines of the program
	done             chan struct{}
}

// noReportFiles drops what a program reports.
var noReportFiles = &reportFiles{result: os.DevNull, progress: os.DevNull}

// openReportFiles makes the files and passes progress on to job until close. With an error it
// returns noReportFiles.
func openReportFiles(job *queue.Info) (*reportFiles, error) {
	temp, err := filepath.Abs(os.TempDir()) // the program may have another working directory
	if err != nil {
		return noReportFiles, err
	}
	dir, err := os.MkdirTemp(temp, "kelpie-job-")
	if err != nil {
		return noReportFiles, err
	}
	f := &reportFiles{result: dir + "/result", progress: dir + "/progress", dir: dir, lastLine: rand.Text(), done: make(chan struct{})}
	if err = syscall.Mkfifo(f.progress, 0o600); err == nil {
		f.pipe, err = os.OpenFile(f.progress, os.O_RDWR, 0)
	}
	if err != nil {
		return noReportFiles, errors.Join(err, os.RemoveAll(dir))
	}
	go f.readProgress(job)
	return f, nil
}

// maxProgressLine is how many bytes of a line are read.
const maxProgressLine = 16 << 10

func (f *reportFiles) readProgress(job *queue.Info) {
	defer close(f.done)
	var current queue.JobProgress
	for r, skip := bufio.NewReaderSize(f.pipe, maxProgressLine), false; ; {
		line, more, err := r.ReadLine()
		if err != nil || string(line) == f.lastLine {
			return
		}
		if line = bytes.TrimPrefix(line, []byte("\ufeff")); len(line) > 0 && !skip {
			report(job, &current, line)
		}
		skip = more
	}
}

// report passes one line on. A line that is no report goes to the job's log as it is, where its
// author finds it.
func report(job *queue.Info, current *queue.JobProgress, line []byte) {
	var r struct {
		Percent   *float64
		Text, Log *string
	}
	if json.Unmarshal(line, &r) != nil || r.Percent == nil && r.Text == nil && r.Log == nil {
		job.Log(string(line))
		return
	}
	if r.Log != nil {
		job.Log(*r.Log)
	}
	if r.Percent != nil {
		current.Percent = *r.Percent
	}
	if r.Text != nil {
		current.Text = *r.Text
	}
	if r.Percent != nil || r.Text != nil {
		job.Progress(current.Percent/100, current.Text)
	}
}

// takeResult makes the content of the result file the result of job.
func (f *reportFiles) takeResult(job *queue.Info) error {
	if !job.KeepsResult() {
		return nil
	}
	if f == noReportFiles {
		job.Log("no result: $KELPIE_RESULT was /dev/null; set TMPDIR of the node to a writable folder")
		return nil
	}
	result, err := readResult(f.result)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return queue.Discard(fmt.Errorf("exit 0, but $KELPIE_RESULT cannot be read: %w", err))
	}
	return job.Result(result)
}

// readResult reads at most one byte more than is allowed.
func readResult(path string) ([]byte, error) {
	file, err := openRegular(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, queue.MaxResult+1))
}

// openRegular opens a file of the program. It refuses a pipe or a device, where a read could block.
func openRegular(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(errors.New("it is not a regular file"), file.Close())
	}
	return file, nil
}

// close reads the rest of the progress and deletes the files.
func (f *reportFiles) close() {
	if f == noReportFiles {
		return
	}
	if _, err := f.pipe.WriteString("\n" + f.lastLine + "\n"); err == nil {
		<-f.done
	}
	_, _ = f.pipe.Close(), os.RemoveAll(f.dir)
}
