package machine

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// folder has the content of a machine's files, by their paths in its data folder.
type folder map[string]string

// moment is what one machine has stored at some time.
type moment struct {
	master string
	epoch  int64
	writes int
}

// folderAt lets a machine write its files, and lists them.
func folderAt(t *testing.T, self string, at moment) folder {
	h := simulatedHost(t.TempDir(), self)
	testkit.Check(t, h.setMaster(at.master))
	testkit.Check(t, h.writeSentinelConf(at.master))
	testkit.Check(t, set(h.sentinelConf(), "sentinel config-epoch", fmt.Sprint(masterName, " ", at.epoch)))
	testkit.Check(t, h.writeUnproven(unproven{h.others[0]: {Empty: true}}))
	(&keeper{host: h}).tendDisk(t.Context(), observation{others: h.others, own: fields{"maxmemory": "4294967296"}})
	h.backupFacts()
	all := folder{
		"appendonlydir/appendonly.aof.manifest": "file 1.base.rdb seq 1 type b\nfile 1.incr.aof seq 1 type i\n",
		"appendonlydir/1.base.rdb":              "REDIS0010" + strings.Repeat("jobs", 100) + "\xff" + strings.Repeat("\x00", 8),
		"appendonlydir/1.incr.aof":              stampedWrites(at.writes),
	}
	testkit.Check(t, fs.WalkDir(os.DirFS(h.data), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			text := string(testkit.Must(os.ReadFile(filepath.Join(h.data, path))))
			all[path] = strings.ReplaceAll(text, h.data, "/data")
		}
		return err
	}))
	return all
}

// The master c was replaced by a after so many writes.
const failoverAt, lastWrite = 40, 100

func stampedWrites(count int) (text string) {
	for n := 1; n <= count; n++ {
		if n%10 == 0 {
			stamp := aof.Stamp{End: aof.End{File: 1, Size: int64(len(text))}}
			if n > failoverAt {
				stamp.Epoch = 1
			}
			text += fmt.Sprintf("*4\r\n$4\r\nHSET\r\n$20\r\nk:{cluster}:machines\r\n$5\r\nstamp\r\n$%d\r\n%s\r\n", len(stamp.String()), stamp)
		}
		text += sets(n, n)
	}
	return text
}

func simulatedHost(dir, self string) *host {
	others := slices.DeleteFunc(slices.Clone(addresses), func(m string) bool { return m == self })
	return &host{stderr: io.Discard, etc: "/no-etc", data: dir, run: "/no-run", self: self, all: addresses, others: others}
}

// stored has the folders at a power cut. a is the master, b a current replica, and c is behind.
type stored struct{ now, older map[string]folder }

// histories differ in why c is behind.
func histories(t *testing.T) map[string]stored {
	all := map[string]stored{}
	for name, behind := range map[string]moment{"c has lagged": {"a", 1, 70}, "c has missed the failover": {"c", 0, failoverAt}} {
		s := stored{map[string]folder{}, map[string]folder{}}
		for address, at := range map[string]moment{"a": {"a", 1, lastWrite}, "b": {"a", 1, lastWrite}, "c": behind} {
			s.now[address], s.older[address] = folderAt(t, address, at), folderAt(t, address, moment{"c", 0, 20})
		}
		all[name] = s
	}
	return all
}

// harms change one file of a folder.
var harms = map[string]func(now, older folder, path string){
	"missing":    func(now, _ folder, path string) { delete(now, path) },
	"empty":      func(now, _ folder, path string) { now[path] = "" },
	"null bytes": func(now, _ folder, path string) { now[path] = strings.Repeat("\x00", len(now[path])) },
	"cut":        func(now, _ folder, path string) { now[path] = now[path][:len(now[path])/2] },
	"older":      func(now, older folder, path string) { now[path] = older[path] },
}

// damage has the name of a harm for some paths.
type damage map[string]string

// newSimulation writes the files of three machines that are off, and damages those of one.
func newSimulation(t *testing.T, dir string, from stored, victim string, d damage) *simulation {
	s := &simulation{machines: map[string]*simulated{}, confirmed: sets(lastWrite, lastWrite)}
	for address, files := range from.now {
		files = maps.Clone(files)
		for path, harm := range d {
			if address == victim {
				harms[harm](files, from.older[address], path)
			}
		}
		h := simulatedHost(filepath.Join(dir, address), address)
		testkit.Check(t, cmp.Or(os.RemoveAll(h.data), os.MkdirAll(h.aofDir(), 0o700)))
		for path, text := range files {
			testkit.Check(t, os.WriteFile(filepath.Join(h.data, path), []byte(text), 0o600))
		}
		s.machines[address] = &simulated{host: h}
	}
	return s
}

// boot starts some machines, and the others half a minute later.
func (s *simulation) boot(t *testing.T, isEarly func(address string) bool) {
	for _, early := range []bool{true, false} {
		for address, m := range s.machines {
			if isEarly(address) == early {
				m.turnOn()
			}
		}
		s.run(t, 30*time.Second)
	}
	s.run(t, 2*time.Minute)
}

// tryDamage boots the machines with each damage at each machine, which boots first and last.
func tryDamage(t *testing.T, list func(paths []string) []damage) {
	for name, from := range histories(t) {
		for _, victim := range addresses {
			t.Run(name+", "+victim+" is damaged", func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				for _, d := range list(slices.Sorted(maps.Keys(from.now[victim]))) {
					for _, isFirst := range []bool{true, false} {
						s := newSimulation(t, dir, from, victim, d)
						s.boot(t, func(address string) bool { return (address == victim) == isFirst })
						if s.losers != nil {
							t.Errorf("%v, boots first: %v: confirmed writes are lost at the master %s", d, isFirst, s.losers)
						} else if !s.isWhole() {
							t.Errorf("%v, boots first: %v: it does not heal: %v", d, isFirst, s)
						}
					}
				}
			})
		}
	}
}

func TestOneDamagedFileLosesNothingAndHeals(t *testing.T) {
	t.Parallel()
	tryDamage(t, func(paths []string) (all []damage) {
		for _, path := range paths {
			for harm := range harms {
				all = append(all, damage{path: harm})
			}
		}
		return all
	})
}

func TestTwoDamagedFilesLoseNothingAndHeal(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	tryDamage(t, func(paths []string) (all []damage) {
		for i, first := range paths {
			for _, second := range paths[:i] {
				for firstHarm := range harms {
					for secondHarm := range harms {
						all = append(all, damage{first: firstHarm, second: secondHarm})
					}
				}
			}
		}
		return all
	})
}

func TestAMasterWithoutItsSentinelStillCompares(t *testing.T) {
	t.Parallel()
	tryDamage(t, func([]string) (all []damage) {
		for harm := range harms {
			all = append(all, damage{"appendonlydir/1.incr.aof": "cut", "sentinel.conf": harm})
		}
		return all
	})
}

func TestWorkGoesOnIfAReplicaNeverReturns(t *testing.T) {
	t.Parallel()
	for name, from := range histories(t) {
		for _, gone := range []string{"b", "c"} {
			for _, d := range []damage{nil, {"redis.conf": "null bytes"}} {
				s := newSimulation(t, t.TempDir(), from, "a", d)
				for address, m := range s.machines {
					if address != gone {
						m.turnOn()
					}
				}
				s.run(t, 2*time.Minute)
				if masters, replicas, _ := s.count(); masters != 1 || replicas != 1 || s.losers != nil {
					t.Errorf("%s, without %s, with the damage %v: %v", name, gone, d, s)
				}
			}
		}
	}
}
