package auth

import (
	"crypto/tls"
	"fmt"
	"strings"
)

// CertificateName identifies the certificate of a peer in logs. It returns "" if there is none.
func CertificateName(s *tls.ConnectionState) string {
	if s == nil || len(s.PeerCertificates) == 0 {
		return ""
	}
	c := s.PeerCertificates[0]
	return fmt.Sprintf("certificate %X (%s)", c.SerialNumber.Bytes(), c.Subject.CommonName)
}

// AboutCertificate reports whether the error of a TLS handshake concerns a certificate, unlike that of a probe that only opens
// the port. It takes the text, because net/http passes on nothing else.
func AboutCertificate(text string) bool { return strings.Contains(text, "certificate") }
