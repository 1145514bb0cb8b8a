package certs

import (
	"crypto/rand"
	"encoding/hex"
	"path/filepath"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"dmalloc/message"
)

// browserFile is what Browser writes.
const browserFile = "browser.p12"

// Browser writes the certificate and the key of a client, and the authority, into browser.p12 of the directory that Make
// filled: browsers import keys only in this form, PKCS #12. The file replaces an older one. It is encrypted with the password,
// which is random and kept nowhere.
func Browser(dir string) (path, password string, err error) {
	path, password, err = browserAt(dir, time.Now())
	return path, password, withOp("certs.Browser", err)
}

func browserAt(dir string, now time.Time) (path, password string, err error) {
	m, err := loadMaterial(dir, Client, now)
	if err != nil {
		return "", "", err
	}
	authorities, _, err := readCertificates(filepath.Join(dir, authorityCertificate))
	if err != nil {
		return "", "", err
	}
	var random [16]byte // the format slows guessing down only a little, so there must be nothing to guess
	if _, err := rand.Read(random[:]); err != nil {
		return "", "", &message.Error{Code: message.Internal, Text: "cannot generate random bytes", Err: err}
	}
	password = hex.EncodeToString(random[:])
	b, err := pkcs12.Modern2023.Encode(m.cert.PrivateKey, m.cert.Leaf, authorities, password)
	if err != nil {
		return "", "", &message.Error{Code: message.Internal, Text: "cannot encode the certificate as PKCS #12", Err: err}
	}
	path = filepath.Join(dir, browserFile)
	if err := writeFile(path, b, 0o600); err != nil {
		return "", "", err
	}
	return path, password, syncDir(dir)
}
