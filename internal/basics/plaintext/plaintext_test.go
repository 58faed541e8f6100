package plaintext_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

func TestTextIsReadAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ saved, want string }{
		"UTF-8":                             {"Müller\n", "Müller\n"},
		"UTF-8 with a mark":                 {"\xef\xbb\xbfMüller\r\n", "Müller\r\n"},
		"UTF-16, little end first":          {"\xff\xfeM\x00\xfc\x00\n\x00", "Mü\n"},
		"UTF-16, big end first":             {"\xfe\xff\x00M\x00\xfc\x00\n", "Mü\n"},
		"an emoji in UTF-16":                {"\xff\xfe\x3d\xd8\x15\xdc", "🐕"},
		"nothing":                           {"", ""},
		"a mark and nothing else":           {"\xef\xbb\xbf", ""},
		"less than a mark":                  {"\xef\xbb", "\xef\xbb"},
		"another encoding passes unchanged": {"M\xfcller", "M\xfcller"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := plaintext.Decode([]byte(tt.saved)); string(got) != tt.want {
				t.Errorf("Decode = %q, want %q", got, tt.want)
			}
			got, err := io.ReadAll(plaintext.NewReader(iotest.OneByteReader(strings.NewReader(tt.saved))))
			if err != nil || string(got) != tt.want {
				t.Errorf("NewReader = %q, %v, want %q", got, err, tt.want)
			}
		})
	}
}

func TestCheckNamesThePlace(t *testing.T) {
	t.Parallel()
	if err := plaintext.Check([]byte("Müller \uFFFD")); err != nil {
		t.Errorf("UTF-8 is refused: %v", err)
	}
	err := plaintext.Check([]byte("M\xfcller"))
	if !errors.Is(err, plaintext.ErrNotUTF8) || !strings.HasPrefix(err.Error(), "byte 2 (0xFC) is not UTF-8") {
		t.Errorf("Check = %v, want the second byte named", err)
	}
}
