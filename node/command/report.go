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

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/queue"
)

// reportFiles are the files for the result and the progress of one program. The progress file is
// a named pipe, so it never grows, and a program may open it again for each line.
type reportFiles struct {
	result, progress string // paths
	add              string // path, if the step of a flow declares it
	dir              string
	saves            *saver
	pipe             *os.File // open from listen until finish
	lastLine         string   // finish writes it, to end the reader after all lines of the program
	done             chan struct{}
}

// noReportFiles drops what a program reports.
var noReportFiles = &reportFiles{result: os.DevNull, progress: os.DevNull}

// makeReportFiles makes the folder and the pipe, which needs no file descriptor. With an error it
// returns noReportFiles.
func makeReportFiles(saves *saver) (*reportFiles, error) {
	temp, err := filepath.Abs(os.TempDir()) // the program may have another working directory
	if err != nil {
		return noReportFiles, err
	}
	dir, err := os.MkdirTemp(temp, "kelpie-job-")
	if err != nil {
		return noReportFiles, err
	}
	f := &reportFiles{result: dir + "/result", progress: dir + "/progress", dir: dir, saves: saves, lastLine: rand.Text(), done: make(chan struct{})}
	if err := makeFIFO(f.progress); err != nil {
		return noReportFiles, errors.Join(err, os.RemoveAll(dir))
	}
	return f, nil
}

// listen opens the pipe, unless it is open already, and passes its lines on until finish.
func (f *reportFiles) listen() (err error) {
	if f == noReportFiles || f.pipe != nil {
		return nil
	}
	if f.pipe, err = os.OpenFile(f.progress, os.O_RDWR, 0); err == nil {
		go f.readProgress(f.saves)
	}
	return err
}

// maxProgressLine is how many bytes of a line are read.
const maxProgressLine = 16 << 10

// endMark follows the last byte of the program. A line that ends with it had no newline.
const endMark = "\x00"

func (f *reportFiles) readProgress(saves *saver) {
	defer close(f.done)
	defer saves.flush()
	var current queue.JobProgress
	for r := bufio.NewReaderSize(f.pipe, maxProgressLine+len("\r\n")); ; {
		if next, _ := r.Peek(r.Buffered()); bytes.IndexByte(next, '\n') < 0 { // the read may block
			saves.flush()
		}
		line, more, err := r.ReadLine()
		if err != nil || string(line) == f.lastLine {
			return
		}
		line, cutOff := bytes.CutSuffix(plaintext.Decode(line), []byte(endMark))
		switch {
		case more || len(line) > maxProgressLine:
			saves.job.Log(string(line))
			if saveLine.Match(readRest(r, line, more)) {
				saves.fail(badLine(`a line "save" is over the limit of 16 KiB`))
			}
		case len(line) > 0:
			err := report(saves, &current, line)
			if cutOff { // the program may have been killed in the middle of it
				saves.cutOff = err
			} else if err != nil {
				saves.fail(err)
			}
		}
	}
}

// readRest reads to the end of a long line, and returns about its first MiB.
func readRest(r *bufio.Reader, start []byte, more bool) []byte {
	line := bytes.Clone(start)
	for more {
		var part []byte
		if part, more, _ = r.ReadLine(); len(line) < 1<<20 { // the next read repeats an error
			line = append(line, part...)
		}
	}
	return line
}

// report passes one line on. A line that is no report goes to the job's log as it is, where its
// author finds it. The error says that it is a broken line "save".
func report(saves *saver, current *queue.JobProgress, line []byte) error {
	var r struct {
		Percent   *float64
		Text, Log *string
		savedFields
	}
	job, err := saves.job, json.Unmarshal(line, &r)
	if taken := saves.take(r.savedFields); err != nil || !taken && r.Percent == nil && r.Text == nil && r.Log == nil {
		job.Log(string(line))
		if _, broken := errors.AsType[*json.SyntaxError](err); broken && saveLine.Match(line) {
			return badLine("the line %.200s is not JSON: %v", line, err)
		}
		return nil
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
	return nil
}

// takeResult makes the content of the result file the result of job.
func (f *reportFiles) takeResult(job *queue.Info) error {
	if !job.KeepsResult() {
		return nil
	}
	if f == noReportFiles { // the job has only a retention: Run does not start the program of an awaited job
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

// finish returns when all lines of the program are passed on.
func (f *reportFiles) finish() {
	if f.pipe == nil {
		return
	}
	if file, err := openRegular(f.progress); err == nil { // the program has replaced the pipe, as mv does
		if info, err := file.Stat(); err == nil {
			_, _ = io.CopyN(f.pipe, file, info.Size()) // a process that left the group may write for ever
		}
		_ = file.Close()
	}
	if _, err := f.pipe.WriteString(endMark + "\n" + f.lastLine + "\n"); err != nil {
		_ = f.pipe.Close() // that ends the reader too
	}
	<-f.done
	_, f.pipe = f.pipe.Close(), nil
}

// close deletes the files.
func (f *reportFiles) close() {
	if f == noReportFiles {
		return
	}
	f.finish()
	// RemoveAll needs file descriptors unless the folder is empty, and the node may have none left.
	for _, name := range []string{"progress", "saved", "result", "inputs", "add", "redis"} {
		_ = os.Remove(f.dir + "/" + name)
	}
	_ = os.RemoveAll(f.dir)
}
