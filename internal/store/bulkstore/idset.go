package bulkstore

import (
	"encoding/base64"
	"encoding/binary"
	"hash/fnv"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// IDSet records the jobs that were counted when an operator was asked to confirm a bulk operation, so that the
// operation changes no other jobs. For example, a job that dies while the operator reads the question "Remove 500
// dead jobs?" is not in the set, and stays.
//
// To save memory, the set keeps only an 8-byte hash for each job. A set overflows when it would exceed its limit. A
// nil or overflowed set counts as containing every job.
type IDSet struct {
	hashes map[uint64]struct{} // nil after an overflow
	limit  int64
}

// NewIDSet returns an empty set with room for limit jobs.
func NewIDSet(limit int64) *IDSet { return &IDSet{map[uint64]struct{}{}, limit} }

// Reserve reports whether the set has room for n more jobs. If not, it marks the set as overflowed.
func (s *IDSet) Reserve(n int64) bool {
	if s != nil && int64(len(s.hashes))+n > s.limit {
		s.hashes = nil
	}
	return s.Exact()
}

// Exact reports whether the set records individual jobs: it is not nil and has not overflowed.
func (s *IDSet) Exact() bool { return s != nil && s.hashes != nil }

// Empty reports whether the set has no job.
func (s *IDSet) Empty() bool { return s.Exact() && len(s.hashes) == 0 }

// Add adds a job of a queue in a state.
func (s *IDSet) Add(queue string, state jobdata.State, id string) {
	if s.Reserve(1) {
		s.hashes[hashOfJob(queue, state, id)] = struct{}{}
	}
}

// Has reports whether a job was added in one of the states.
func (s *IDSet) Has(queue string, states []jobdata.State, id string) bool {
	return !s.Exact() || slices.ContainsFunc(states, func(state jobdata.State) bool {
		_, has := s.hashes[hashOfJob(queue, state, id)]
		return has
	})
}

// Delete takes out a job that was added in one of the states.
func (s *IDSet) Delete(queue string, states []jobdata.State, id string) {
	if !s.Exact() {
		return
	}
	for _, state := range states {
		delete(s.hashes, hashOfJob(queue, state, id))
	}
}

// hashOfJob returns the hash that stands for a job in a set. The hash must stay the same in all releases, because
// the operator's confirmation may reach a node of another release than the node that counted the jobs.
func hashOfJob(queue string, state jobdata.State, id string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(queue + " " + string(state) + " " + id))
	return h.Sum64()
}

// String returns the set as text for ParseIDSet, or "" if it has overflowed.
func (s *IDSet) String() string {
	var b []byte
	for hash := range s.hashes {
		b = binary.BigEndian.AppendUint64(b, hash)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// ParseIDSet parses the result of IDSet.String. It returns nil for "". If the text is damaged, it reads the
// part before the damage, so the set has fewer jobs.
func ParseIDSet(text string) *IDSet {
	if text == "" {
		return nil
	}
	b, _ := base64.RawURLEncoding.DecodeString(text)
	s := NewIDSet(int64(len(b) / 8))
	for ; len(b) >= 8; b = b[8:] {
		s.hashes[binary.BigEndian.Uint64(b)] = struct{}{}
	}
	return s
}
