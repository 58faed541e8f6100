package gossipconf

import (
	"strings"
	"testing"
)

func TestAFileOfGossipKeysIsReadAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"with a byte-order mark, on Windows": "\ufeff# ours\r\na-passphrase-of-ours\r\n",
		"with bare carriage returns":         "# ours\ra-passphrase-of-ours\r",
		"in UTF-16":                          "\xff\xfe" + strings.Join(strings.Split("a-passphrase-of-ours\n", ""), "\x00") + "\x00",
	} {
		if words, err := KeyWords([]byte(text)); err != nil || len(words) != 1 || words[0] != "a-passphrase-of-ours" {
			t.Errorf("%s: %q, %v", name, words, err)
		}
	}
}
