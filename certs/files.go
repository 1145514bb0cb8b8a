package certs

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"os"

	"dmalloc/internal/sys/atomicfile"
	"dmalloc/internal/sys/secretfile"
	"dmalloc/message"
)

const (
	authorityCertificate = "ca.crt"
	authorityKey         = "ca.key"

	certificateType = "CERTIFICATE"
	keyType         = "PRIVATE KEY"

	maxFileSize = 1 << 20 // the largest file that is read, in bytes; enough for a thousand CA certificates
)

// fileError returns an error whose text begins with path. The rest should say what is wrong and what to do.
func fileError(c message.Code, path, format string, args ...any) *message.Error {
	e := message.Errorf(c, format, args...)
	e.Text = path + " " + e.Text
	return e
}

// readFile reads a required file of at most maxFileSize bytes. It accepts only regular files, because a pipe could block forever.
func readFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fileError(message.InvalidArgument, path, "is missing; create the certificates with `dmalloc certs DIR`, or copy this file from the directory where they were created")
	case err != nil:
		return nil, &message.Error{Code: message.Unavailable, Text: "cannot read the certificates", Err: err}
	case !info.Mode().IsRegular():
		return nil, fileError(message.InvalidArgument, path, "is not a regular file; specify the directory that contains the certificates")
	}

	f, err := os.Open(path)
	if err != nil { // Stat has just found a regular file, so the likely cause is its permissions
		return nil, &message.Error{Code: message.Forbidden, Text: "cannot read the certificates (run dmalloc as the user who owns them)", Err: err}
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFileSize+1)) // one extra byte reveals a file that is too large
	if err != nil {
		return nil, &message.Error{Code: message.Unavailable, Text: "cannot read " + path, Err: err}
	}
	if len(b) > maxFileSize {
		return nil, fileError(message.Corrupt, path, "is larger than %d bytes, which is too large for a certificate; copy it again", maxFileSize)
	}
	return b, nil
}

// readCertificates reads a PEM file with at least one certificate. It returns the certificates, and the file's text.
func readCertificates(path string) (list []*x509.Certificate, text []byte, err error) {
	text, err = readFile(path)
	if err != nil {
		return nil, nil, err
	}
	list, err = parseCertificates(path, text)
	return list, text, err
}

// parseCertificates parses the certificates in PEM text, and ignores everything else in it.
func parseCertificates(path string, text []byte) (list []*x509.Certificate, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != certificateType {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fileError(message.Corrupt, path, "contains a corrupt certificate (%v); copy it again", err)
		}
		list = append(list, c)
	}
	if len(list) == 0 {
		return nil, fileError(message.Corrupt, path, "contains no certificate; copy it again")
	}
	return list, nil
}

// readKeyText reads the file of a private key, and refuses it if its permissions are too open.
func readKeyText(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err == nil && !secretfile.Private(info) {
		return nil, fileError(message.Forbidden, path,
			"is a private key that other users can read (mode %04o); run chmod 600 %s, and replace the key if it may have been exposed",
			info.Mode().Perm(), path)
	}
	return readFile(path) // if Stat failed, this reports why
}

// readKey reads a key that Make wrote.
func readKey(path string) (crypto.Signer, error) {
	text, err := readKeyText(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil || block.Type != keyType {
		return nil, fileError(message.Corrupt, path, "contains no private key; copy it again")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, ok := parsed.(crypto.Signer)
	if err != nil || !ok {
		return nil, fileError(message.Corrupt, path, "contains a corrupt key; copy it again")
	}
	return key, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// checkReplaceable refuses files whose permissions forbid writing, which a rename would ignore (CERTS2).
func checkReplaceable(paths ...string) error {
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o222 == 0 {
			return fileError(message.InvalidArgument, path, "is read-only; nothing was changed; to replace it, allow writing with `chmod u+w`")
		}
	}
	return nil
}

// writeFile creates or replaces a file atomically (CERTS2).
func writeFile(path string, data []byte, mode os.FileMode) error {
	if err := checkReplaceable(path); err != nil {
		return err
	}
	d, err := atomicfile.NewDraft(path, 0o600)
	if err != nil {
		return writeError(path, err)
	}
	defer d.Close()

	_, err = d.File.Write(data)
	if err = cmp.Or(err, d.File.Chmod(mode), d.File.Sync()); err == nil {
		err = d.Publish(path)
	}
	if err != nil {
		return writeError(path, err)
	}
	return nil
}

func writeError(path string, err error) error {
	return &message.Error{Code: message.Unavailable, Text: "cannot write " + path, Err: err}
}

// syncDir makes the renames in a directory durable.
func syncDir(dir string) error {
	if err := atomicfile.SyncDir(dir); err != nil {
		return writeError(dir, err)
	}
	return nil
}
