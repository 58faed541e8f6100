package program

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"mime"
	"os/exec"
	"strings"
	"time"
	"unicode"
)

const mailTimeout = time.Minute

// Mail passes the output of a run to sendmail, as the user of the line. It does nothing if the host has no
// sendmail, or if MAILTO is empty. Without MAILTO it writes to that user, but a plain file sends no mail.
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
	subject := fmt.Sprintf("Cron <%s@%s> %.200s", cmp.Or(p.line.User, OwnName()), host, p.line.Command) // filters of mail know this
	message := fmt.Sprintf("From: %s (Cron Daemon)\nTo: %s\nSubject: %s\nMIME-Version: 1.0\nContent-Type: text/plain; charset=UTF-8\n"+
		"Content-Transfer-Encoding: 8bit\nAuto-Submitted: auto-generated\n\n%s",
		oneLine(cmp.Or(from, "root")), oneLine(to), mime.QEncoding.Encode("UTF-8", oneLine(subject)), output)
	ctx, cancel := context.WithTimeout(ctx, mailTimeout)
	defer cancel()
	if _, err := p.run(ctx, args, message, io.Discard, time.Second); err != nil {
		return fmt.Errorf("%s: %w", sendmail, err)
	}
	return nil
}

func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
}
