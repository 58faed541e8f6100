// Package aof reads the append-only files of a Redis server, and tells which of two copies of the data is newer.
// Package machine needs that after a crash or a power cut: if a master started with files that have lost their end,
// the replicas would copy the loss.
//
// A copy is the data in the files of one server. Redis 7.0 stores no replication offset in these files, so copies
// are compared by their content:
//
//   - The tail of a copy is the digests of its last 16 writes. A copy that contains the tail of another has all
//     writes of that other copy.
//   - An AOF rewrite folds writes into a snapshot, where no tail can be found. For that case the master's keeper
//     writes a stamp into Redis each second, which says how long the master's file was.
//
// Reading takes constant memory.
//
// Not promised: a changed byte inside a value is noticed only in the snapshot, which has a checksum.
package aof

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

const manifestName = "appendonly.aof.manifest"

// Copy describes the files of one server.
type Copy struct {
	Damage string `json:"damage,omitempty"` // why Redis cannot load the files, or ""
	Empty  bool   `json:"empty,omitempty"`  // the files contain no key
	Tail   Tail   `json:"tail,omitempty"`   // "" if too few writes follow the snapshot
	Stamp  Stamp  `json:"stamp,omitzero"`   // the last stamp in the files
	End    End    `json:"end,omitzero"`     // where the last complete write ends

	// OfMaster is set by the caller if this is the master of the current epoch.
	OfMaster bool `json:"of_master,omitempty"`

	// After says how many writes follow each tail that was searched for, or NotFound.
	After map[Tail]int64 `json:"after,omitempty"`

	torn string // the file that has null bytes or a part of a write after End
}

// NotFound is the value in Copy.After for a tail that does not occur in the files, or occurs more than once.
const NotFound = -1

// Files lists the append-only files that Redis's manifest names.
type Files struct {
	Base       string   // path of the snapshot, or ""
	Increments []string // paths of the files with later writes, in order

	lastNumber int64 // the sequence number of the last increment
}

// List reads the manifest in dir.
func List(dir string) (Files, error) {
	text, err := os.ReadFile(filepath.Join(dir, manifestName))
	if err != nil {
		return Files{}, err
	}
	var f Files
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		words, fields := strings.Fields(line), map[string]string{}
		for i := 0; i+1 < len(words); i += 2 { // a line is a list of names and values, and Redis 8 adds further pairs
			fields[words[i]] = words[i+1]
		}
		path := filepath.Join(dir, fields["file"])
		number, err := strconv.ParseInt(fields["seq"], 10, 64)
		switch kind := fields["type"]; {
		case err != nil, kind == "", !strings.HasSuffix(line, "\n"):
			return Files{}, errors.New(manifestName + " cannot be parsed")
		case kind == "b":
			f.Base = path
		case kind == "i":
			f.Increments, f.lastNumber = append(f.Increments, path), number
		}
	}
	if f.Base == "" && f.Increments == nil {
		return Files{}, errors.New(manifestName + " lists no file")
	}
	return f, nil
}

// End returns where Redis appends its next write. It is zero if that is unknown.
func (f Files) End() End {
	if len(f.Increments) == 0 {
		return End{}
	}
	info, err := os.Stat(f.Increments[len(f.Increments)-1])
	if err != nil {
		return End{}
	}
	return End{f.lastNumber, info.Size()}
}

// Exists reports whether dir contains any file. A folder that cannot be read counts as not empty.
func Exists(dir string) bool {
	entries, err := os.ReadDir(dir)
	return len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}

// Read checks the files in dir, and searches them for the tails of other copies. Anything that keeps it from
// reading the files is reported in Copy.Damage.
func Read(dir string, tails ...Tail) *Copy {
	c, log := new(Copy), newWrites(tails)
	if !Exists(dir) {
		c.Empty = true
	} else if err := c.read(dir, log); err != nil {
		c.Damage = strings.ReplaceAll(err.Error(), dir+"/", "")
	}
	c.Tail, c.Stamp, c.After = log.results()
	return c
}

// emptySnapshot is a size in bytes up to which a snapshot counts as empty. It is more than the header takes, and
// too little for a job.
const emptySnapshot = 128

func (c *Copy) read(dir string, log *writes) error {
	files, err := List(dir)
	if err != nil {
		return err
	}
	if files.Increments == nil { // Redis always lists the incremental file that it appends to
		return errors.New(manifestName + " has lost its end")
	}
	var baseSize int64
	if files.Base != "" {
		if baseSize, err = checkBase(files.Base); err != nil {
			return err
		}
	}
	for _, path := range files.Increments {
		if c.torn != "" {
			return fmt.Errorf("%s has lost its end, but is not the last file", c.torn)
		}
		whole, size, err := readIncrement(path, log)
		if err != nil {
			return err
		}
		c.End = End{files.lastNumber, whole}
		if whole < size {
			c.torn = path
		}
	}
	c.Empty = baseSize <= emptySnapshot && log.committed.count == 0
	return nil
}

// CutTornEnd removes null bytes and a partial write from the end of the last file, and reports whether there were
// any. A power cut leaves such an end, and Redis refuses to load a file with null bytes.
func (c *Copy) CutTornEnd() (bool, error) {
	if c.torn == "" || c.Damage != "" {
		return false, nil
	}
	return true, os.Truncate(c.torn, c.End.Size)
}

// readIncrement passes the commands of a file to log. It returns the offset at which the last complete write ends,
// and the size of the file.
func readIncrement(path string, log *writes) (whole, size int64, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	if size, err = f.Seek(0, io.SeekEnd); err != nil {
		return 0, 0, err
	}
	used, err := withoutNullBytes(f, size)
	if err != nil {
		return 0, 0, err
	}
	whole, err = log.read(io.NewSectionReader(f, 0, used))
	if err != nil {
		return 0, 0, fmt.Errorf("%s after byte %d: %w", path, whole, err)
	}
	return whole, size, nil
}

// withoutNullBytes returns the size of a file without the null bytes at its end.
func withoutNullBytes(f io.ReaderAt, size int64) (int64, error) {
	buffer := make([]byte, 64<<10)
	for size > 0 {
		block := buffer[:min(size, int64(len(buffer)))]
		size -= int64(len(block))
		if _, err := f.ReadAt(block, size); err != nil {
			return 0, err
		}
		if rest := len(bytes.TrimRight(block, "\x00")); rest > 0 {
			return size + int64(rest), nil
		}
	}
	return 0, nil
}

// snapshotSum is the table of the CRC-64 that Redis uses.
var snapshotSum = crc64.MakeTable(0x95ac9329ac4bc9b5)

// checkBase checks the base file, which is normally a snapshot, and returns its size.
func checkBase(path string) (int64, error) {
	if filepath.Ext(path) != ".rdb" { // with "aof-use-rdb-preamble no", the base file contains commands
		whole, size, err := readIncrement(path, newWrites(nil))
		if err == nil && whole < size {
			err = fmt.Errorf("%s has lost its end", path)
		}
		return size, err
	}
	return CheckSnapshot(path)
}

// A snapshot ends with a mark and a checksum.
const endMark, sumSize = 0xff, 8

// CheckSnapshot verifies the checksum of an RDB file, if it has one, and returns the size of the file.
func CheckSnapshot(path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	in, size := bufio.NewReaderSize(f, 1<<20), int64(sumSize)
	if name, _ := in.Peek(6); len(name) == 6 && !bytes.HasPrefix(name, []byte("REDIS")) && string(name) != "VALKEY" {
		return 0, fmt.Errorf("%s is no snapshot of Redis", path)
	}
	sum, lastByte := ^uint64(0), byte(0) // Go inverts the sum before and after, and Redis does not
	for {
		block, err := in.Peek(in.Size())
		if err != nil && err != io.EOF {
			return 0, err
		}
		if n := len(block) - sumSize; n > 0 {
			sum, lastByte = crc64.Update(sum, snapshotSum, block[:n]), block[n-1]
			size += int64(n)
			_, _ = in.Discard(n) // they are in the buffer
			continue
		}
		if len(block) < sumSize || lastByte != endMark {
			return 0, fmt.Errorf("%s has lost its end", path)
		}
		if stored := binary.LittleEndian.Uint64(block); stored != 0 && stored != ^sum { // 0 with rdbchecksum no
			return 0, fmt.Errorf("%s has a wrong checksum", path)
		}
		return size, nil
	}
}
