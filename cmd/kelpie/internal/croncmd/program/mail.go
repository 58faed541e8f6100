package program

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"os/exec"
	"slices"
	"strings"
	"time"
	"unicode"
)

// Cron mails whatever a command prints, and people rely on those mails. So the agent sends them too, through the
// host's sendmail and with cron's subject line. It obeys the same variables of the crontab, such as MAILTO and
// MAILFROM.

const mailTimeout = time.Minute

// Mail passes the output of a run to sendmail, which runs as the entry's user. It does nothing if there is no
// output, if the host has no sendmail, or if MAILTO is empty. If MAILTO is not set, the mail goes to the
// entry's user. The entries of a plain file have no user, so they then send no mail.
func (p *Program) Mail(ctx context.Context, host, output string) error {
	to, isSet := p.line.Getenv("MAILTO")
	if !isSet {
		to = p.line.User
	}
	if to == "" || output == "" {
		return nil
	}
	sendmail, err := exec.LookPath("sendmail")
	if err != nil {
		if sendmail, err = exec.LookPath("/usr/sbin/sendmail"); err != nil {
			return nil
		}
	}
	args := []string{sendmail, "-i", "-t"}
	from, _ := p.line.Getenv("MAILFROM")
	if from != "" {
		args = append(args, "-f"+from)
	}
	// The subject has cron's form, because mail filters rely on that.
	subject := fmt.Sprintf("Cron <%s@%s> %.200s", cmp.Or(p.line.User, OwnName()), host, p.line.Command)
	contentType, encoding, body := p.encode(output)
	message := fmt.Sprintf("From: %s (Cron Daemon)\nTo: %s\nSubject: %s\nMIME-Version: 1.0\nContent-Type: %s\n"+
		"Content-Transfer-Encoding: %s\nAuto-Submitted: auto-generated\n\n%s",
		oneLine(cmp.Or(from, "root")), oneLine(to), mime.QEncoding.Encode("UTF-8", oneLine(subject)), oneLine(contentType), oneLine(encoding), body)
	ctx, cancel := context.WithTimeout(ctx, mailTimeout)
	defer cancel()
	if _, err := p.run(ctx, args, message, io.Discard, time.Second); err != nil {
		return fmt.Errorf("%s: %w", sendmail, err)
	}
	return nil
}

// encode obeys CONTENT_TYPE and CONTENT_TRANSFER_ENCODING. If the crontab names an encoding, its program
// has applied that encoding. Otherwise text with a long line is encoded here, because Exim would drop the mail.
func (p *Program) encode(output string) (contentType, encoding, body string) {
	const longestLine = 998 // bytes, by RFC 5322
	contentType, _ = p.line.Getenv("CONTENT_TYPE")
	contentType = cmp.Or(contentType, "text/plain; charset=UTF-8")
	encoding, _ = p.line.Getenv("CONTENT_TRANSFER_ENCODING")
	hasLongLine := slices.ContainsFunc(strings.Split(output, "\n"), func(line string) bool { return len(line) > longestLine })
	if encoding != "" || !hasLongLine || !strings.HasPrefix(strings.ToLower(contentType), "text/") {
		return contentType, cmp.Or(encoding, "8bit"), output
	}
	var encoded strings.Builder
	w := quotedprintable.NewWriter(&encoded)
	_, _ = io.WriteString(w, output) // into memory
	_ = w.Close()
	return contentType, "quoted-printable", strings.ReplaceAll(encoded.String(), "\r\n", "\n") // sendmail takes the line ends of Unix
}

func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
}
