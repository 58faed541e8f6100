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

// An external program cannot call Go functions to report its progress or to set its result. So each attempt gets a
// temporary folder, and the program writes to files in it. $KELPIE_PROGRESS takes lines of JSON such as
// {"percent":40,"text":"page 4"}, which the node reads while the program runs. $KELPIE_RESULT takes the job's
// result, which the node reads after the program has exited with 0.
//
// The lines "save" and "wait" arrive through $KELPIE_PROGRESS too. saved.go acts on them.

// reportFiles are the files through which one program reports to the node. The progress file is a named pipe, so it
// never grows. The node keeps the pipe open, so the program may open and close it for each line.
type reportFiles struct {
	result, progress string // paths
	add              string // the path of $KELPIE_ADD, if the job's step may add jobs to its flow
	dir              string
	saves            *saver
	pipe             *os.File // open from listen until finish
	lastLine         string   // a random line that finish writes after all lines of the program, to end the reader
	done             chan struct{}
}

// noReportFiles is used if the temporary folder cannot be created. The program's reports then go to /dev/null.
var noReportFiles = &reportFiles{result: os.DevNull, progress: os.DevNull}

// makeReportFiles creates the folder and the named pipe. It does not open the pipe, so it takes no file descriptor.
// After an error it returns noReportFiles.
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

// listen opens the pipe, unless it is open already, and starts the goroutine that reads its lines until finish is
// called.
func (f *reportFiles) listen() (err error) {
	if f == noReportFiles || f.pipe != nil {
		return nil
	}
	if f.pipe, err = os.OpenFile(f.progress, os.O_RDWR, 0); err == nil {
		go f.readProgress(f.saves)
	}
	return err
}

// maxProgressLine is the size in bytes of the longest line that counts as a report.
const maxProgressLine = 16 << 10

// endMark is written to the pipe after the program's last byte. If a line ends with endMark, the program did not
// finish that line with a newline.
const endMark = "\x00"

// readProgress acts on each line in the pipe, until it reads f.lastLine.
func (f *reportFiles) readProgress(saves *saver) {
	defer close(f.done)
	defer saves.flush()
	var current queue.JobProgress
	for r := bufio.NewReaderSize(f.pipe, maxProgressLine+len("\r\n")); ; {
		// The next read may block, so save the pending value first.
		if next, _ := r.Peek(r.Buffered()); bytes.IndexByte(next, '\n') < 0 {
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
			if cutOff { // the program may have been killed in the middle of this line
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

// report applies one line to the job: its progress, its log message, or its "save" or "wait". Any other line goes
// to the job's log unchanged, so that the program's author can find the mistake. report returns an error only for a
// "save" line that is not valid JSON.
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
	if f == noReportFiles { // no caller awaits this result, because Run would not have started the program then
		job.Log("no result: $KELPIE_RESULT was /dev/null; set TMPDIR of the node to a writable folder")
		return nil
	}
	result, err := readResult(f.result)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return queue.Discard(fmt.Errorf("exit 0, but $KELPIE_RESULT cannot be read: %w", err))
	}
	return job.Result(result)
}

// readResult reads the result file. It stops one byte after the limit for results, which is enough to tell that the
// result is too large.
func readResult(path string) ([]byte, error) {
	file, err := openRegular(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, queue.MaxResult+1))
}

// openRegular opens a file that the program has written. It refuses a pipe or a device, because a read from them
// could block.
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

// finish waits until all lines of the program have been handled, and closes the pipe.
func (f *reportFiles) finish() {
	if f.pipe == nil {
		return
	}
	// The program may have replaced the pipe by a regular file, as mv does.
	if file, err := openRegular(f.progress); err == nil {
		if info, err := file.Stat(); err == nil {
			// Copy only the present size, because a detached process may write forever.
			_, _ = io.CopyN(f.pipe, file, info.Size())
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
	// Remove the known files first. RemoveAll needs file descriptors unless the folder is empty, and the node may
	// have none left.
	for _, name := range []string{"progress", "saved", "result", "inputs", "add", "redis"} {
		_ = os.Remove(f.dir + "/" + name)
	}
	_ = os.RemoveAll(f.dir)
}
