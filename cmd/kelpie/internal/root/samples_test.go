package root

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

var (
	codeSpan = regexp.MustCompile("`([^`\n]+)`")
	quoted   = regexp.MustCompile(`'[^']*'|"[^"(\n]*"| #.*`)
	command  = regexp.MustCompile(`(?m)(?:^ *|[|(;&] *|sudo |npx |bin/|do |then |=\S* )kelpie ([^|;&)\n]*)`)
)

// Each command of the manual exists, with its flags.
func TestTheCommandsOfTheManual(t *testing.T) {
	root := New()
	for _, p := range manual.Pages(t) {
		var code []string
		for _, b := range p.Blocks("sh") {
			code = append(code, strings.ReplaceAll(b.Code, "\\\n", " "))
		}
		for _, m := range codeSpan.FindAllStringSubmatch(p.Prose(), -1) {
			code = append(code, m[1])
		}
		for _, text := range code {
			for _, m := range command.FindAllStringSubmatch(quoted.ReplaceAllString(text, " X "), -1) {
				if word := unknownWord(root, strings.Fields(m[1])); word != "" {
					t.Errorf("%s: kelpie %s: there is no %s", p.Path, m[1], word)
				}
			}
		}
	}
}

// unknownWord returns the first command or flag that does not exist.
func unknownWord(root *cobra.Command, words []string) string {
	cmd, rest, _ := root.Find(words)
	if len(rest) > 0 && cmd.HasSubCommands() && !strings.Contains(cmd.Use, " ") && rest[0][0] >= 'a' && rest[0][0] <= 'z' {
		return rest[0]
	}
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
	for _, word := range rest {
		if word == "--" {
			break
		}
		flag, _, _ := strings.Cut(word, "=")
		if name, ok := strings.CutPrefix(flag, "--"); ok && cmd.Flag(name) == nil {
			return flag
		}
	}
	return ""
}

func TestUnknownWordsAreFound(t *testing.T) {
	for line, want := range map[string]string{"dead retry --all": "", "dead revive": "revive", "enqueue --kind=a --colour red": "--colour", "work": "work"} {
		if got := unknownWord(New(), strings.Fields(line)); got != want {
			t.Errorf("kelpie %s: got %q, want %q", line, got, want)
		}
	}
}

// A YAML block whose first line names kelpie.yaml is a valid configuration.
func TestTheConfigurationsOfTheManual(t *testing.T) {
	credentials := t.TempDir()
	t.Setenv("CREDENTIALS_DIRECTORY", credentials)
	testkit.Check(t, os.WriteFile(filepath.Join(credentials, "kelpie.redis"), []byte("redis://kelpie:PASSWORD@redis.invalid:6379\n"), 0o600))
	for _, p := range manual.Pages(t) {
		for _, b := range p.Blocks("yaml") {
			if first, _, _ := strings.Cut(b.Code, "\n"); strings.Contains(first, "kelpie.yaml") {
				t.Run(filepath.Base(p.Path), func(t *testing.T) {
					etc := etcKelpie(t)
					file := filepath.Join(etc, "kelpie.yaml")
					testkit.Check(t, os.WriteFile(file, []byte(strings.ReplaceAll(b.Code, "/etc/kelpie/", etc+"/")), 0o600))
					kelpie(t, "", "config", "check", "--config", file)
				})
			}
		}
	}
}

// etcKelpie returns a folder with the files that the samples expect in /etc/kelpie.
func etcKelpie(t *testing.T) string {
	public, private, err := ed25519.GenerateKey(nil)
	testkit.Check(t, err)
	cert := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0)}
	dir := t.TempDir()
	for name, content := range map[string][]byte{
		"tokens":     nil,
		"notify.url": []byte("https://chat.example/hook"),
		"alive.url":  []byte("https://monitor.example/ping"),
		"cert.pem":   pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: testkit.Must(x509.CreateCertificate(rand.Reader, cert, cert, public, private))}),
		"key.pem":    pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: testkit.Must(x509.MarshalPKCS8PrivateKey(private))}),
	} {
		testkit.Check(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return dir
}
