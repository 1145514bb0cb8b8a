package certs

import (
	"crypto/rand"
	"encoding/hex"
	"path/filepath"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"dmalloc/message"
)

// browserFile is the file that Browser writes.
const browserFile = "browser.p12"

// Browser writes the client's certificate and key, and the CA certificate, to browser.p12 in a directory created by Make. Browsers
// import keys only in this format, PKCS #12. An existing file is replaced. The file is encrypted with the returned password, which
// is random and is not stored.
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

	var random [16]byte // PKCS #12 barely slows down guessing, so the password must be unguessable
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
