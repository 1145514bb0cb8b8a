package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dmalloc/message"
)

const (
	authorityYears = 10
	roleYears      = 1
	clockSkew      = time.Hour // certificates are backdated by this much, for hosts whose clocks are slow
)

// Make writes a new certificate authority to a directory, along with certificates for nodes 0 to nodes-1, the launcher and
// clients. It creates the directory if necessary, and never overwrites a file. hosts lists the names and addresses at which the
// nodes are reached. localhost, 127.0.0.1 and ::1 are always included.
func Make(dir string, hosts []string, nodes int) error {
	return MakeAt(dir, hosts, nodes, time.Now())
}

// MakeAt is like Make, but uses now as the current time.
func MakeAt(dir string, hosts []string, nodes int, now time.Time) error {
	return withOp("certs.Make", makeAll(dir, hosts, nodes, now))
}

// withOp returns a copy of a *message.Error with its Op set. It returns other errors unchanged.
func withOp(op string, err error) error {
	var e *message.Error
	if err == nil || !errors.As(err, &e) {
		return err
	}
	own := *e
	own.Op = op
	return &own
}

// makeAll implements Make.
func makeAll(dir string, hosts []string, nodes int, now time.Time) (err error) {
	names, err := parseHosts(hosts)
	if err != nil {
		return err
	}
	if nodes < 1 || nodes > int(message.MaxNodes) {
		return message.Errorf(message.InvalidArgument, "cannot create certificates for %d nodes: a cluster has 1 to %d", nodes, message.MaxNodes)
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return writeError(dir, err)
	}
	all := roles(nodes)
	if have := firstExisting(dir, all); have != "" {
		advice := "use --renew"
		if !exists(filepath.Join(dir, authorityCertificate)) { // ca.crt is written last, so an earlier Make did not finish (CERTS1)
			advice = "delete this one if an interrupted `dmalloc certs` left it without " + authorityCertificate
		}
		return fileError(message.InvalidArgument, filepath.Join(dir, have),
			"already exists and will not be overwritten; choose an empty directory, or %s", advice)
	}

	// Creating the key file exclusively lets only one of several concurrent calls proceed.
	claim, err := os.OpenFile(filepath.Join(dir, authorityKey), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return writeError(filepath.Join(dir, authorityKey), err)
	}
	_ = claim.Close() // nothing was written to it

	// After a failure, remove everything that this call has written.
	written := []string{authorityKey}
	defer func() {
		if err != nil {
			for _, name := range written {
				_ = os.Remove(filepath.Join(dir, name))
			}
		}
	}()

	// Write the CA's key, then each role's key and certificate, and the CA's certificate last.
	a, err := newAuthority(now)
	if err != nil {
		return err
	}
	if err := writeKey(filepath.Join(dir, authorityKey), a.key); err != nil {
		return err
	}
	for _, r := range all {
		written = append(written, r.key(), r.certificate())
		if err := a.issue(dir, r, message.Admin, names, now); err != nil { // Admin: without a limit on access
			return err
		}
	}
	written = append(written, authorityCertificate)
	if err := writeFile(filepath.Join(dir, authorityCertificate), encodeCertificate(a.cert.Raw), 0o644); err != nil { // last (CERTS1)
		return err
	}
	return syncDir(dir)
}

// Renew issues new certificates, valid for another year, for the keys in a directory, including those that MakeClient wrote. The
// directory must contain the authority's key. Renew also creates any missing files for nodes 0 to nodes-1; if nodes is 0, it adds
// no nodes. If hosts is empty, each certificate keeps its hosts. Running processes use the new certificates for their next
// connections.
func Renew(dir string, hosts []string, nodes int) error {
	return RenewAt(dir, hosts, nodes, time.Now())
}

// RenewAt is like Renew, but uses now as the current time.
func RenewAt(dir string, hosts []string, nodes int, now time.Time) error {
	return withOp("certs.Renew", renewAll(dir, hosts, nodes, now))
}

// renewAll implements Renew.
func renewAll(dir string, hosts []string, nodes int, now time.Time) error {
	if nodes < 0 || nodes > int(message.MaxNodes) {
		return message.Errorf(message.InvalidArgument, "cannot create certificates for %d nodes: a cluster has 1 to %d", nodes, message.MaxNodes)
	}
	names, err := parseHosts(hosts)
	if err != nil {
		return err
	}
	a, err := readAuthority(dir, now)
	if err != nil {
		return err
	}

	// Renew the requested nodes, and any further ones that have a certificate.
	all := roles(nodes)
	for n := nodes; n < int(message.MaxNodes); n++ {
		if r := Node(message.NodeID(n)); exists(filepath.Join(dir, r.certificate())) {
			all = append(all, r)
		}
	}

	// Check all files first, so that a refusal leaves no certificates with different hosts or dates.
	var replaced []string
	for _, r := range all {
		replaced = append(replaced, filepath.Join(dir, r.certificate()))
	}
	for _, access := range issuedAccesses(dir) {
		replaced = append(replaced, clientFiles(dir, access)...)
	}
	if err := checkReplaceable(replaced...); err != nil {
		return err
	}

	// Each certificate keeps its access level, and also its hosts unless new ones were given.
	for _, r := range all {
		roleNames := names
		if len(hosts) == 0 {
			roleNames, err = existingHostNames(dir, r, names)
			if err != nil {
				return err
			}
		}
		if err := a.issue(dir, r, accessIn(dir, r), roleNames, now); err != nil {
			return err
		}
	}

	// Renew the client certificates that MakeClient wrote to subdirectories.
	for _, access := range issuedAccesses(dir) {
		if err := a.issueClient(dir, access, now); err != nil {
			return err
		}
	}
	return syncDir(dir)
}

// roles returns all roles in a cluster of n nodes.
func roles(n int) []Role {
	all := []Role{Launcher, Client}
	for i := range n {
		all = append(all, Node(message.NodeID(i)))
	}
	return all
}

// firstExisting returns the first file that Make would have to overwrite, or "".
func firstExisting(dir string, all []Role) string {
	names := []string{authorityKey, authorityCertificate}
	for _, r := range all {
		names = append(names, r.certificate(), r.key())
	}
	if i := slices.IndexFunc(names, func(name string) bool { return exists(filepath.Join(dir, name)) }); i >= 0 {
		return names[i]
	}
	return ""
}

// authority is a certificate authority with its signing key.
type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

func newAuthority(now time.Time) (*authority, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	var id [4]byte // distinguishes authorities, for people and while one replaces another
	if _, err := rand.Read(id[:]); err != nil {
		return nil, &message.Error{Code: message.Internal, Text: "cannot generate random bytes", Err: err}
	}

	c := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "dmalloc authority " + hex.EncodeToString(id[:])},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              now.AddDate(authorityYears, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true, // it may not sign further CAs
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	a := &authority{cert: c, key: key} // the template is its own issuer, which makes the certificate self-signed
	der, err := a.sign(c, key.Public())
	if err != nil {
		return nil, err
	}
	a.cert, err = x509.ParseCertificate(der)
	if err != nil {
		return nil, &message.Error{Code: message.Internal, Text: "cannot parse the new CA certificate", Err: err}
	}
	return a, nil
}

// readAuthority reads an authority that Make wrote. If ca.crt holds several certificates, it uses the one that matches ca.key.
func readAuthority(dir string, now time.Time) (*authority, error) {
	path := filepath.Join(dir, authorityKey)
	key, err := readKey(path)
	if err != nil {
		return nil, err
	}
	list, _, err := readCertificates(filepath.Join(dir, authorityCertificate))
	if err != nil {
		return nil, err
	}

	public, ok := key.Public().(*ecdsa.PublicKey)
	i := slices.IndexFunc(list, func(c *x509.Certificate) bool { return ok && public.Equal(c.PublicKey) })
	if i < 0 {
		return nil, fileError(message.InvalidArgument, path,
			"is not the key of %s; copy both files from the directory where they were created", authorityCertificate)
	}
	if end := list[i].NotAfter; now.After(end) {
		return nil, fileError(message.Forbidden, filepath.Join(dir, authorityCertificate),
			"expired on %s; create a new certificate authority with `dmalloc certs NEWDIR`", formatDate(end))
	}
	return &authority{cert: list[i], key: key}, nil
}

// issue writes a role's certificate, and its key if there is none. n lists the hosts, which only a role that accepts connections
// has in its certificate. access is Admin, except for a client with limited access.
func (a *authority) issue(dir string, r Role, access message.Access, n hostNames, now time.Time) error {
	key, err := readOrCreateKey(filepath.Join(dir, r.key()))
	if err != nil {
		return err
	}

	name := r.String()
	uriText := r.uri()
	issuer := a
	// A client with limited access has its own URI, and is signed under a second name of the CA. Older versions, which do not
	// enforce access levels, do not trust that name. They reject the certificate instead of granting it full access (CERTS6).
	if access != message.Admin {
		name = access.String() + " client"
		uriText = limitedURI(access)
		issuer = &authority{cert: limitedIssuer(a.cert), key: a.key}
	}
	uri, err := url.Parse(uriText)
	if err != nil {
		return &message.Error{Code: message.Internal, Text: "cannot build the URI for the role", Err: err}
	}

	// A certificate cannot outlive the CA that signs it.
	end := now.AddDate(roleYears, 0, 0)
	if end.After(a.cert.NotAfter) {
		end = a.cert.NotAfter
	}
	c := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "dmalloc " + name},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              end,
		URIs:                  []*url.URL{uri},
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	if r.serves() {
		c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		c.DNSNames = n.dns
		c.IPAddresses = n.ips
	}

	der, err := issuer.sign(c, key.Public())
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, r.certificate()), encodeCertificate(der), 0o644)
}

func (a *authority) sign(c *x509.Certificate, public crypto.PublicKey) ([]byte, error) {
	der, err := x509.CreateCertificate(rand.Reader, c, a.cert, public, a.key)
	if err != nil {
		return nil, &message.Error{Code: message.Internal, Text: "cannot create the certificate of " + c.Subject.CommonName, Err: err}
	}
	return der, nil
}

// readOrCreateKey returns the key in a file. If the file does not exist, it writes a new key there.
func readOrCreateKey(path string) (crypto.Signer, error) {
	if exists(path) {
		return readKey(path)
	}
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	return key, writeKey(path, key)
}

func newKey() (crypto.Signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, &message.Error{Code: message.Internal, Text: "cannot generate a key", Err: err}
	}
	return key, nil
}

func writeKey(path string, key crypto.Signer) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return &message.Error{Code: message.Internal, Text: "cannot encode a key", Err: err}
	}
	return writeFile(path, pem.EncodeToMemory(&pem.Block{Type: keyType, Bytes: der}), 0o600)
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateType, Bytes: der})
}
