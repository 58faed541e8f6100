package machinecmd

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/report"
)

// An operator who asks for support needs to send the status, settings, versions and logs of all hosts. "kelpie
// machines --report FILE" collects them into one archive. Package report removes secrets and payloads from each
// collected file before it goes into the archive.

// writeReport writes the archive. A host that does not answer gets only a file missing.txt with the error, because
// a report is often needed just when a host is down. It fails if no host answers.
func (f *machinesFlags) writeReport(cmd *cobra.Command) error {
	o, all, err := f.OpenOrLocal(cmd)
	if err != nil {
		return err
	}
	defer o.Close()
	result := struct {
		File    string   `json:"file"`
		Hosts   []string `json:"hosts"`
		Missing []string `json:"missing"`
	}{f.report, []string{}, []string{}}
	err = writeWhole(f.report, func(file *os.File) error {
		archive := report.New(file)
		var failures error
		for _, h := range all {
			name := hostName(h.Name)
			o.Say(name, "collect the status, settings, versions and logs")
			var collected bytes.Buffer
			err := hosts.Explain(h.Name, o.Call(cmd.Context(), h.Name, &collected, scripts.PrintReport))
			if err == nil {
				result.Hosts, err = append(result.Hosts, name), archive.AddHost(name, &collected)
			} else {
				failures, result.Missing = errors.Join(failures, err), append(result.Missing, name)
				err = archive.Add(name, "missing.txt", err.Error()+"\n")
			}
			if err != nil {
				return err
			}
		}
		if len(result.Hosts) == 0 || cmd.Context().Err() != nil {
			return failures
		} else if failures != nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", cli.OneLine(failures.Error()))
		}
		return errors.Join(archive.Add("", "version.txt", cli.Build().String()+"\n"), archive.Close())
	})
	if err != nil {
		return err
	}
	return cli.NewOutput(cmd, f.json).Result(result,
		"The report is in "+cli.OneLine(f.report)+", a .tar.gz. It has no secrets or payloads, but addresses and the names of hosts, queues and kinds.")
}
