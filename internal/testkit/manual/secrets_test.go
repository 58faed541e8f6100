package manual

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// secret matches a URL with a password, a placeholder for a password, and a variable that holds a secret.
	secret = regexp.MustCompile(`://[^/\s]*:[^/\s]+@|PASSWORD\b[^=]|PASSWORD$|\$\{?\w*(TOKEN|SECRET|AUTH)\b|klp_|whsec_`)
	// makesSecret matches the commands that print a new secret.
	makesSecret = regexp.MustCompile(`token new|openssl rand`)
	assignment  = regexp.MustCompile(`\b([A-Za-z_]+)=(\S+)`)
	// commandEnd separates the simple commands of a line, and commandStart is what precedes the name of one.
	commandEnd   = regexp.MustCompile(`\$\(|[|;()]|&&|\{ `)
	commandStart = regexp.MustCompile(`^\s*(\w+=\S*\s*)*`)
	writesFile   = regexp.MustCompile(` >>? ?[\w./]`)
	writesHashes = regexp.MustCompile(`>> \S*tokens\b`) // a token file has only the hashes of tokens
	protectsFile = regexp.MustCompile(`umask 077|chmod 600`)
)

// leaks returns the lines of a page's shell samples that show a secret to other users of the machine. Those users
// can see the arguments of each program, but neither its variables nor the arguments of the shell's own commands.
func leaks(p Page) (lines []string) {
	var variables []string // that the page has set to a secret
	hasSecret := func(text string) bool {
		return secret.MatchString(text) || slices.ContainsFunc(variables, func(v string) bool { return strings.Contains(text, "$"+v) })
	}
	for _, b := range p.Blocks("") {
		if b.Language != "sh" && b.Language != "" {
			continue
		}
		for line := range strings.SplitSeq(strings.NewReplacer("\\\n", "", "|\n", "|").Replace(b.Code), "\n") {
			for _, m := range assignment.FindAllStringSubmatch(line, -1) {
				if secret.MatchString(m[2]) {
					variables = append(variables, m[1])
				}
			}
			isInArguments := slices.ContainsFunc(commandEnd.Split(line, -1), func(command string) bool {
				name, arguments, _ := strings.Cut(commandStart.ReplaceAllString(command, ""), " ")
				return !slices.Contains([]string{"echo", "printf", "export"}, name) && hasSecret(arguments)
			})
			isWritten := writesFile.MatchString(writesHashes.ReplaceAllString(line, "")) && (hasSecret(line) || makesSecret.MatchString(line))
			isInOpenFile := isWritten && !protectsFile.MatchString(b.Code)
			if isInArguments || isInOpenFile {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

func TestNoSampleShowsASecretToOtherUsers(t *testing.T) {
	pages := Pages(t)
	for _, pattern := range []string{"examples/*/README.md", "clients/*/README.md", "tools/*/README.md"} {
		files, _ := fs.Glob(os.DirFS(Top(t)), pattern) // the patterns are valid
		for _, file := range files {
			pages = append(pages, Read(t, file))
		}
	}
	for _, p := range pages {
		for _, line := range leaks(p) {
			t.Errorf("%s: pass the secret in a variable or a pipe, and write files after \"umask 077\":\n%s", p.Path, line)
		}
	}
}

func TestLeaksOfSecretsAreFound(t *testing.T) {
	for _, code := range []string{
		"kelpie doctor --redis redis://kelpie:x@host",
		"URL=postgres://shop:x@host\nold() { kelpie dev --outbox \"$URL\"; }",
		"redis-cli \\\n  --pass ANOTHER-PASSWORD",
		`curl -H "Authorization: Bearer $TOKEN" host`,
		"docker compose exec -e KELPIE_TOKEN=$WEB_TOKEN worker",
		`echo "$(openssl rand -base64 32)" > webhook.secret`,
		"kelpie token new |\n  ssh web1 'cat > env'",
	} {
		if len(leaks(Page{Text: "```sh\n" + code + "\n```\n"})) != 1 {
			t.Errorf("no leak was found in:\n%s", code)
		}
	}
}
