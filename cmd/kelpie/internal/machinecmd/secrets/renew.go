package secrets

import (
	"errors"
	"net/url"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
)

// "kelpie machines apply" repairs certificates that are damaged or have expired. This is the side of that repair
// which runs on the hosts. Check finds the bad files. Authorities exports the certificate authorities of a machine
// on which they are intact, and Renew and RenewNode replace the bad files on a host. Certificates that the operator
// has installed are never replaced.

// Authority holds the contents of the two files of a certificate authority, for a machine whose own files are bad.
type Authority struct{ Signer, Trusted string }

// Authorities returns the certificate authorities of this machine, keyed by their purpose. An expired authority is
// returned renewed, but the files are not changed.
func (h Host) Authorities() (map[string]Authority, error) {
	all := map[string]Authority{}
	for _, a := range authorities {
		signer, err := certs.Renew(h.read(a.signer))
		if err != nil {
			return nil, err
		}
		all[a.purpose] = Authority{signer, certs.Valid(h.read(a.trusted), signer)}
	}
	return all, nil
}

// Check returns the facts about this host's certificates, as the lines that package plan parses.
func (h Host) Check(address string) (facts []string) {
	if h.has(secureFile) {
		if _, err := h.Authorities(); err == nil {
			facts = append(facts, "authorities")
		}
		if !h.isValid(forRedis.signer, forRedis.trusted, "") || !h.isValid(forHTTP.signer, forHTTP.trusted, "") ||
			!h.isValid(redisCertificate, forRedis.trusted, address) {
			facts = append(facts, "bad-redis-cert")
		}
	}
	usesOurs := setting(h.read(nodeConfig), "http_cert") == nodeCertificate.path
	if usesOurs && !h.isValid(nodeCertificate, nodeAuthorities, address) || h.hasExpiredAddress() {
		facts = append(facts, "bad-node-cert")
	}
	return facts
}

// isValid reports whether a certificate verifies against the trusted authorities. A certificate that Kelpie did not
// issue always counts as valid, so that it is never replaced.
func (h Host) isValid(certificate, trusted file, address string) bool {
	_, err := certs.Verify(h.read(certificate), h.read(trusted), address)
	return err == nil || certs.IsForeign(h.read(certificate))
}

// hasExpiredAddress reports whether the nodes' address of Redis carries Kelpie's authorities in its option "ca",
// and none of them is valid any more.
func (h Host) hasExpiredAddress() bool {
	parts := addressParts.FindStringSubmatch(h.read(nodeAddress))
	if parts == nil {
		return false
	}
	options, _ := url.ParseQuery(parts[6]) // if the address is malformed, the node reports that
	trusted := certs.FromInline(options.Get("ca"))
	return trusted != "" && !certs.IsForeign(trusted) && certs.Valid(trusted) == ""
}

// Renew replaces the authorities of this machine that are not valid by those in the argument "sound", which come
// from Authorities. Then it issues a new certificate for Redis, unless the present one is valid.
func (h Host) Renew(address string, sound map[string]Authority) error {
	for _, a := range authorities {
		if h.isValid(a.signer, a.trusted, "") {
			continue
		}
		from := sound[a.purpose]
		if _, err := certs.Verify(from.Signer, from.Trusted, ""); err != nil {
			return errors.New("the authorities have not arrived whole")
		}
		if err := errors.Join(h.write(a.trusted, certs.Valid(h.read(a.trusted), from.Trusted)), h.write(a.signer, from.Signer)); err != nil {
			return err
		}
	}
	if h.isValid(redisCertificate, forRedis.trusted, address) {
		return nil
	}
	return h.issue(forRedis, address, h, redisCertificate)
}

// RenewNode gives the nodes and the variables for applications the authorities in n, and replaces the node's
// certificate if it is not valid.
func (h Host) RenewNode(ip string, n Node) error {
	if n.Certificate == "" {
		return errors.New("the machine that was asked has no authority")
	}
	err := h.write(nodeAuthorities, n.HTTPCAs)
	if err == nil && !h.isValid(nodeCertificate, nodeAuthorities, ip) {
		err = h.write(nodeCertificate, n.Certificate)
	}
	if err == nil && h.has(variablesFile) {
		err = h.edit(variablesFile, h.withVariables(Node{HTTPCAs: n.HTTPCAs}))
	}
	if err != nil || !h.hasExpiredAddress() {
		return err
	}
	return h.editAddresses(func(a *address, _ bool) { a.options.Set("ca", certs.Inline(n.RedisCAs)) })
}
