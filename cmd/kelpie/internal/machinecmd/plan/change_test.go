package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

var fresh = Fresh{ID: "x", Admin: "a", Peer: "p"}

func token(name string, expires time.Time) access.Token {
	return access.Token{Caller: &access.Caller{Name: name, Expires: expires}, Hash: access.HashOf(name)}
}

func hasTokens(tokens ...access.Token) hostChange { return func(h *Host) { h.Tokens = tokens } }

func TestThePlansOfChanges(t *testing.T) {
	t.Parallel()
	seesOtherPrograms := func(h *Host) {
		h.LiveNodes = []LiveNode{{Name: "vm1"}, {Name: "shop"}, {Name: "vm4"}}
		h.Clients = []Client{
			{Address: "10.0.0.2", User: "kelpie"}, // the node of vm2
			{Address: "10.0.0.2", User: "enqueue"},
			{Address: "10.0.0.9", User: "kelpie"},
		}
	}
	plans := goldenPlans{}
	for name, tt := range map[string]struct {
		hosts    Hosts
		plan     func(Hosts, bool, Fresh) (Plan, error)
		finishes bool
		want     wanted
	}{
		// Moves to TLS.
		"a move to TLS names the programs that it affects, and switches the nodes before Redis": {
			hosts: hosts(installed, installed, installed, installed).with(on("vm1", seesOtherPrograms)),
			plan:  MoveToTLS,
			want: wanted{question: "now: 10.0.0.2 as enqueue, 10.0.0.9 as kelpie. " +
				"These nodes run on other hosts or in your own programs, and need that address too: shop."},
		},
		"a half switched Redis is switched to TLS before any wait for the reserve": {
			hosts: hosts(installed, installed, installed).with(onAll(isMovingToTLS("accepts", "node-begin", "switching"))),
			plan:  MoveToTLS,
		},
		"a repeated move to TLS adds the user peer before any wait for the reserve": {
			hosts: hosts(installed, installed, installed).with(onAll(isMovingToTLS())),
			plan:  MoveToTLS,
			want:  wanted{question: "Move"},
		},
		"finishing an interrupted move to TLS is refused": {
			hosts:    hosts(installed, installed, installed).with(onAll(isMovingToTLS("accepts"))),
			plan:     MoveToTLS,
			finishes: true,
			want:     wanted{refusal: `repeat "kelpie machines apply --tls"`},
		},
		"finishing a move to TLS that has not begun is refused": {
			hosts:    hosts(installed, installed, installed),
			plan:     MoveToTLS,
			finishes: true,
			want:     wanted{refusal: "nothing to finish"},
		},
		"finishing a move to TLS names the tokens that still arrive in clear": {
			hosts: hosts(installed, installed, installed).with(
				onAll(isMovingToTLS("node-begin", handedOver)),
				onAll(func(h *Host) { h.PlainTokens = []string{"web"} }),
			),
			plan:     MoveToTLS,
			finishes: true,
			want:     wanted{question: "will be refused: web. "},
		},

		// Rotations.
		"a rotation warns of a node with its own address of Redis": {
			hosts: hosts(installed, installed, installed).with(on("vm2", func(h *Host) { h.OwnAddress = []string{"vm2-b"} })),
			plan:  Rotate,
			want:  wanted{warning: "node vm2-b does not take"},
		},
		"a rotation allows new passwords everywhere, then uses them, then refuses the old ones": {
			hosts: hosts(installed, installed, installed).with(onAll(usesTLS)),
			plan:  Rotate,
		},
		"a rotation without TLS restarts no Sentinel": {
			hosts: hosts(installed, installed, installed),
			plan:  Rotate,
		},
		"a repeated rotation copies the secrets that one machine has already": {
			hosts: hosts(installed, installed, installed).with(on("vm2", isRotating())),
			plan:  Rotate,
		},
		"finishing a rotation gives all machines new certificates before any drops the old secrets": {
			hosts:    hosts(installed, installed, installed).with(onAll(usesTLS, isRotating("node-begin", handedOver))),
			plan:     Rotate,
			finishes: true,
			want:     wanted{question: "Finish the rotation?"},
		},
		"finishing a rotation names the nodes in the user's programs": {
			hosts:    hosts(installed, installed, installed).with(onAll(isRotating(handedOver)), on("vm1", seesGuests)),
			plan:     Rotate,
			finishes: true,
			want:     wanted{question: "Finish the rotation?", warning: "mail, shop"},
		},
		"finishing a rotation updates a host that was left out before it drops the old secrets": {
			hosts:    hosts(installed, installed, installed, installed).with(onServers(isRotating("node-begin", handedOver))),
			plan:     Rotate,
			finishes: true,
			want:     wanted{question: "Finish"},
		},
		"a rotation without --finish is refused once its finish has begun": {
			hosts: hosts(installed, installed, installed).with(onAll(isRotating(handedOver, finishing))),
			plan:  Rotate,
			want:  wanted{refusal: "rotate --finish"},
		},
		"a rotation is refused during a move to TLS": {
			hosts: hosts(installed, installed, installed).with(onAll(isMovingToTLS(handedOver))),
			plan:  Rotate,
			want:  wanted{refusal: "the move to TLS is not finished"},
		},
		"finishing a finished rotation changes nothing, and warns": {
			hosts:    hosts(installed, installed, installed).with(onAll(func(h *Host) { h.Done = []string{"rotate-a finishing"} })),
			plan:     Rotate,
			finishes: true,
			want:     wanted{warning: "finished already"},
		},
	} {
		p, err := tt.plan(tt.hosts, tt.finishes, fresh)
		plans.checkCase(t, name, tt.want, p, err)
	}
	plans.checkSteps(t, "changes.txt")
}

func TestApplyWithTLSAndNewAddresses(t *testing.T) {
	t.Parallel()
	byVM9 := &Replace{New: "vm9", Fresh: fresh}
	hasExpiringToken := hasTokens(token("web", time.Unix(1, 0)))
	plans := goldenPlans{}
	for name, tt := range map[string]struct {
		hosts Hosts
		apply Apply
		want  wanted
	}{
		// TLS and rotations.
		"the previous release can be installed with TLS": {
			hosts: hosts(bare, bare, bare),
			apply: Apply{Packages: given(older), TLS: true},
		},
		"asking for a plain installation does not turn TLS off": {
			hosts: hosts(installed, installed, installed).with(onAll(usesTLS)),
			apply: Apply{Plain: true},
			want:  wanted{warning: "nothing turns it off"},
		},
		"a downgrade is allowed with TLS and a token that expires": {
			hosts: hosts(installed, installed, installed).with(onAll(usesTLS, hasExpiringToken)),
			apply: Apply{Packages: given(older)},
		},
		"a further node that has missed a rotation causes a warning": {
			hosts: hosts(installed, installed, installed, installed).with(on("vm4", func(h *Host) { h.Login = "old" })),
			want:  wanted{warning: "vm4: its password for Redis"},
		},

		// Replacements.
		"a replacement changes the passwords and addresses before the new machine gets the settings": {
			hosts: hosts(installed, installed, installed, installed).with(on("vm1", isReplacedByVM9)),
			apply: Apply{Replace: byVM9},
		},
		"a repeated replacement skips the stages that have passed": {
			hosts: hosts(installed, installed, installed).with(
				on("vm1", isReplacedByVM9),
				on("vm2", isReplacingVM1(ownPasswords, "addresses")),
				on("vm3", isReplacingVM1(ownPasswords, "addresses")),
			),
			apply: Apply{Replace: byVM9},
		},
		"apply without --replace is refused during a replacement": {
			hosts: hosts(installed, installed, installed).with(on("vm2", isReplacingVM1()), on("vm3", isReplacingVM1())),
			want:  wanted{refusal: "a replacement has not ended"},
		},
		"a replacement is refused unless both other machines have data": {
			hosts: hosts(installed, installed, bare).with(on("vm1", isReplacedByVM9)),
			apply: Apply{Replace: byVM9},
			want:  wanted{refusal: "vm3: it is none of the three machines, or has no data"},
		},
		"a replacement by a machine with former data is refused": {
			hosts: hosts(installed, installed, installed).with(
				on("vm1", isReplacedByVM9),
				on("vm9", func(h *Host) { h.HasFormerData = true }),
			),
			apply: Apply{Replace: byVM9},
			want:  wanted{refusal: "use an empty machine"},
		},
		"a replacement by a further node is refused": {
			hosts: hosts(installed, installed, installed).with(
				on("vm1", func(h *Host) { h.Name, h.Facts = "vm9", installed(9).Facts }),
			),
			apply: Apply{Replace: byVM9},
			want:  wanted{refusal: "it is a further node"},
		},
		"a replacement warns of the Go programs that use Redis": {
			hosts: hosts(installed, installed, installed).with(
				on("vm1", isReplacedByVM9),
				on("vm2", func(h *Host) { h.Clients = []Client{{Address: "10.0.0.7", User: "enqueue"}} }),
			),
			apply: Apply{Replace: byVM9},
			want:  wanted{warning: "10.0.0.7 as enqueue"},
		},
		"a replacement with the same address only fills the empty machine": {
			hosts: hosts(bare, installed, installed),
			apply: Apply{Replace: &Replace{New: "vm1"}},
		},
		"a half switched Redis is switched to TLS before a replacement begins": {
			hosts: hosts(installed, installed, installed).with(onAll(isMovingToTLS("switching")), on("vm1", isReplacedByVM9)),
			apply: Apply{Replace: byVM9},
			want:  wanted{warning: "the move to TLS was interrupted"},
		},
		"a half switched Redis is switched to TLS before an empty machine gets the settings": {
			hosts: hosts(installed, installed, bare).with(on("vm1", isMovingToTLS("switching")), on("vm2", isMovingToTLS("switching"))),
			want:  wanted{warning: "the move to TLS was interrupted"},
		},
		"a replacement is refused if the other machines lack their package": {
			hosts: hosts(installed, installed, installed).with(
				onAll(func(h *Host) { h.Version = "" }),
				on("vm1", isReplacedByVM9),
			),
			apply: Apply{Replace: byVM9},
			want:  wanted{refusal: "Add --package FILE"},
		},
		"a replacement with a newer package upgrades the other machines first": {
			hosts: hosts(installed, installed, installed).with(onAll(hasOldVersion), on("vm1", isReplacedByVM9)),
			apply: Apply{Replace: byVM9, Packages: given(current)},
		},
		"after a second loss during a replacement, the last copy becomes the master": {
			hosts: hosts(installed, installed, installed).with(
				on("vm1", isReplacedByVM9),
				on("vm2", isReplacingVM1()),
				on("vm3", func(h *Host) { *h = bare(3) }),
			),
			apply: Apply{FromLastCopy: true},
			want:  wanted{question: "only copy"},
		},
		"a further node that a replacement left out gets the new addresses": {
			hosts: hosts(installed, installed, installed, installed).with(
				on("vm1", func(h *Host) {
					h.Name = "vm9"
					h.Installed, h.Addresses = "10.0.0.9", []string{"10.0.0.9"}
				}),
				onServers(func(h *Host) { h.Machines = []string{"10.0.0.2", "10.0.0.3", "10.0.0.9"} }),
			),
			apply: Apply{Replace: byVM9},
		},
	} {
		p, err := tt.apply.Plan(tt.hosts)
		plans.checkCase(t, name, tt.want, p, err)
	}
	plans.checkSteps(t, "apply-tls-and-addresses.txt")
}

func TestOnlyANewInstallationGetsTLS(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		hosts Hosts
		plain bool
		want  string // the last argument of configure_first
	}{
		"a new installation gets TLS": {
			hosts: hosts(bare, bare, bare),
			want:  "tls",
		},
		"a new installation is plain if the operator asks for that": {
			hosts: hosts(bare, bare, bare),
			plain: true,
			want:  "plain",
		},
		"a purged plain installation stays plain": {
			hosts: hosts(installed, installed, installed).with(onAll(isPurged)),
			want:  "plain",
		},
		"a purged installation keeps its TLS even if the operator asks for a plain one": {
			hosts: hosts(installed, installed, installed).with(onAll(isPurged, usesTLS)),
			plain: true,
			want:  "tls",
		},
	} {
		p, err := Apply{Packages: nearby, Plain: tt.plain}.Plan(tt.hosts)
		configures := func(s Step) bool { return len(s.Call) == 5 && s.Call[0] == "configure_first" && s.Call[4] == tt.want }
		if err != nil || !slices.ContainsFunc(p.Steps, configures) {
			t.Errorf("%s: no step configures %q: %v", name, tt.want, err)
		}
	}
}

func TestATokenThatOneMachineLacksIsNamedAndNotCopied(t *testing.T) {
	t.Parallel()
	kept, revoked := token("kept", time.Time{}), token("revoked", time.Time{})
	all := hosts(installed, installed, bare).with(on("vm1", hasTokens(kept, revoked)), on("vm2", hasTokens(kept)))
	p, _ := Apply{}.Plan(all)
	want := []string{"print_settings", "server", "10.0.0.3", revoked.Hash}
	if !slices.ContainsFunc(p.Steps, func(s Step) bool { return slices.Equal(s.Input.Call, want) }) {
		t.Errorf("steps %+v", p.Steps)
	}
	if notes := all[:2].Notes(); len(notes) != 1 || !strings.HasPrefix(notes[0], "the token revoked works only on vm1.") {
		t.Errorf("notes %q", notes)
	}
}

func TestTheHostsOfAReplacement(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		old, successor string
		want, refusal  string
	}{
		"the new machine takes the place of the old one": {old: "vm2", successor: "vm9", want: "vm1, vm9, vm3, vm4"},
		"the hosts may list the new machine already":     {old: "gone", successor: "vm2", want: "vm1, vm2, vm3, vm4"},
		"a further node cannot be replaced":              {old: "vm4", successor: "vm9", refusal: "vm4 is a further node"},
		"one of the three cannot replace another":        {old: "vm1", successor: "vm2", refusal: "vm2 is one of the hosts already"},
		"a further node cannot replace a machine":        {old: "vm1", successor: "vm4", refusal: "vm4 is one of the hosts already"},
		"an unknown host cannot be replaced":             {old: "vm8", successor: "vm9", refusal: "vm8 is none of the hosts"},
	} {
		all, err := WithReplacement(hosts(bare, bare, bare, bare), tt.old, Host{Name: tt.successor})
		if tt.refusal != "" {
			if err == nil || !strings.HasPrefix(err.Error(), tt.refusal) {
				t.Errorf("%s: refusal %v, want %q", name, err, tt.refusal)
			}
		} else if err != nil || all.names() != tt.want || len(all.Servers()) != Servers {
			t.Errorf("%s: hosts %q with %d servers, %v; want %q", name, all.names(), len(all.Servers()), err, tt.want)
		}
	}
}

func TestAPackageBeforeThePreviousReleaseIsRefused(t *testing.T) {
	t.Parallel()
	for _, all := range []Hosts{
		hosts(bare, bare, bare),
		hosts(installed, installed, installed, bare),
		hosts(installed, installed, installed).with(onAll(hasOldVersion)),
	} {
		p, err := Apply{Packages: given(tooOld)}.Plan(all)
		wanted{refusal: "too-old.deb: this package is of a release before 1.9"}.check(t, p, err)
	}
}
