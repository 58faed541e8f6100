package overview

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// A program stops working when its API token expires, and a token that is sent without TLS can be stolen. Each node
// lists such tokens in its description. The rule here merges these lists, so that the operator gets one warning for
// each token and not one from each node. Only a node that has a certificate lists the tokens that arrive without TLS,
// so a cluster without any TLS gets no warning of that kind.

const (
	ruleToken Rule = "token"
	rulePlain Rule = "plain"
)

const (
	adviceToken = `make a new one with "kelpie token new", give it to the program, and revoke the old one with "kelpie token revoke", whose id "kelpie token list" shows`
	advicePlain = `give that program https:// and KELPIE_CA as "kelpie machines apply" prints them, and then replace the token`
)

func (r Rule) isOfToken() bool { return r == ruleToken || r == rulePlain }

// tokenProblems returns a problem for each token name that expires soon or has expired, and for each token name
// that arrives without TLS at a node that offers TLS.
func (s *Snapshot) tokenProblems() (all []Problem) {
	earliest, plainAt := map[string]time.Time{}, map[string][]string{}
	for _, n := range s.Nodes {
		if n.State != Running && n.State != Draining {
			continue
		}
		for name, at := range n.ExpiringTokens {
			if other, ok := earliest[name]; !ok || at.Before(other) {
				earliest[name] = at
			}
		}
		for _, name := range n.PlainTokens {
			plainAt[name] = append(plainAt[name], n.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(earliest)) {
		all = append(all, s.expiryProblem(name, earliest[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(plainAt)) {
		slices.Sort(plainAt[name])
		all = append(all, Problem{
			Key: "plain:" + name, Rule: rulePlain, Advice: advicePlain,
			Title:  "Token " + name + " arrives over plain HTTP.",
			Detail: "Others on the network can read it. It was sent to " + strings.Join(first(slices.Compact(plainAt[name]), 5), ", ") + ".",
		})
	}
	return all
}

func (s *Snapshot) expiryProblem(name string, at time.Time) Problem {
	p := Problem{Key: "token:" + name, Rule: ruleToken, Advice: adviceToken}
	when := at.UTC().Format("2006-01-02 at 15:04 MST")
	if s.At.Before(at) {
		p.Title, p.Detail = "Token "+name+" expires on "+when+".", "From then on, nodes refuse its requests."
	} else {
		p.Title, p.Detail = "Token "+name+" has expired and is still used.", "Nodes have refused its requests since "+when+"."
	}
	return p
}
