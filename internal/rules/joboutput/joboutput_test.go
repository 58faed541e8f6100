package joboutput

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

func TestABufferHoldsBothEndsOfWhatIsUnsent(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 1))
		all := []byte(strings.Repeat("aä€😀\n", 1+r.IntN(60_000)))
		var b Buffer
		var sent int64
		for rest := all; len(rest) > 0; {
			n := min(len(rest), 1+r.IntN([]int{9, 3000, 300_000}[r.IntN(3)]))
			b.Add(rest[:n])
			rest = rest[n:]
			held, written := 0, int64(len(WholeCharacters(all[:len(all)-len(rest)])))
			pieces := b.Unsent()
			for _, p := range pieces {
				if p.Offset < sent || !utf8.Valid(p.Text) || !bytes.Equal(p.Text, all[p.Offset:p.End()]) {
					t.Fatalf("seed %d: the piece at %d is wrong", seed, p.Offset)
				}
				held += len(p.Text)
			}
			if unsent := written - sent; held > HeadSize+TailSize+3 || int64(held) < min(unsent, TailSize-3) || written <= HeadSize+TailSize && int64(held) != unsent {
				t.Fatalf("seed %d: it holds %d of %d unsent bytes", seed, held, unsent)
			}
			if len(pieces) > 0 && r.IntN(8) == 0 {
				sent = pieces[r.IntN(len(pieces))].End()
				b.Sent(sent)
			}
		}
	}
}

func TestInvalidBytesAreReplaced(t *testing.T) {
	var b Buffer
	for _, part := range []string{"a\xff", "b\xe2\x82", "\xacc\xe2", "d\xf0\x9f"} {
		b.Add([]byte(part))
	}
	b.End()
	if got := string(b.Unsent()[0].Text); got != "a\ufffdb€c\ufffdd\ufffd" {
		t.Errorf("%q", got)
	}
}

func TestPause(t *testing.T) {
	for sent, want := range map[int]time.Duration{0: 100 * time.Millisecond, 6400: 100 * time.Millisecond, 256_000: 4 * time.Second} {
		if got := Pause(sent); got != want {
			t.Errorf("after %d bytes: %v, want %v", sent, got, want)
		}
	}
}

func TestDisplay(t *testing.T) {
	for text, want := range map[string]string{
		"plain\n\n\ttext":                                "plain\n\n\ttext\n",
		"\x1b[1;31mred\x1b[0m\n":                         "red\n",
		"\x1b]0;title\aa\x1b]52;c;aGk=\x1b\\b":           "ab\n",
		"\x1b]0;never ends\nnext":                        "\nnext\n",
		"\r10%\r20%\r\x1b[K30%\r\nwindows\r\n":           "30%\nwindows\n",
		"100 % done\rok\nlong text\rshort\x1b[K\n":       "ok0 % done\nshort\n",
		"a bar\r     \rwarning\nlast 1\rlast 2\r":        "warning\nlast 2\n",
		"|\b/\b-\b\\\none\x1b[2K\x1b[1Gtwo\x1b[2Dea":     "\\\ntea\n",
		"trailing space \r\n\x1b[99999999999999999999Gx": "trailing space \nx\n",
		"erased\r\x1b[K":                                 "",
		"\x1b(Ba\x00\a\bb\u009b\u202ec\u2028\x1bc":       "bc\n",
		"<b>=SUM(A1)</b>":                                "<b>=SUM(A1)</b>\n",
	} {
		var whole, split Display
		var parts string
		for _, r := range text {
			parts += split.Part(0, string(r))
		}
		if got := whole.Part(0, text) + whole.End(); got != want || parts+split.End() != want {
			t.Errorf("%q shows as %q, and in parts as %q; want %q", text, got, parts, want)
		}
	}
	var d Display
	if got := d.Part(0, "start \x1b]") + d.Part(41_200_000, "end") + d.Part(7, ""); got != "start \n[39 MiB left out]\nend\n[7 B left out]\n" {
		t.Errorf("%q", got)
	}
}

func TestAFollowerSeesAnUnfinishedLineAtOnce(t *testing.T) {
	parts := []string{"It", " is", " 42.\r", "\n", "\r10%", "\r20%", "\ndone: no", "\rdone: yes"}
	for isTerminal, want := range map[bool][]string{
		false: {"It", " is", "", " 42.\n", "", "", "20%\ndone: no", "", "\ndone: yes\n"},
		true:  {"It", " is", " 42.", "\n", "10%", "\r20%\x1b[K", "\ndone: no", "\rdone: yes\x1b[K", "\n"},
	} {
		d := Display{IsTerminal: isTerminal}
		var got []string
		for _, part := range parts {
			got = append(got, d.Part(0, part)+d.Unfinished())
		}
		got = append(got, d.End())
		if !slices.Equal(got, want) {
			t.Errorf("terminal %v: %q, want %q", isTerminal, got, want)
		}
	}
}

func TestLastStatesChangesOnlyRedrawnLines(t *testing.T) {
	const others = "\x1b[31mred\x1b[0m\nwindows\r\n"
	if got := LastStates(others + "\r10%\r20%\nend 1\rend 2"); got != others+"20%\nend 2" {
		t.Errorf("%q", got)
	}
}

func TestAFloodAllocatesNothing(t *testing.T) {
	var b Buffer
	chunk := make([]byte, 8192)
	flood := func() {
		for range 1000 {
			b.Add(chunk)
		}
	}
	if n := testing.AllocsPerRun(3, flood); n > 0 {
		t.Errorf("%v allocations for 8 MB", n)
	}
}
