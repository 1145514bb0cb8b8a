package daemon

import (
	"dmalloc/certs"
	"dmalloc/message"
)

// certificate loads the certificate of a node, or returns nil if the cluster has none.
func (s *standalone) certificate(id message.NodeID) (*certs.Config, error) {
	c, err := loadCertificate(s.Node.Certs, id)
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot load the certificate of node %s: %v; copy node-%[1]s.crt and node-%[1]s.key to this host, or create them with `dmalloc certs %[3]s --renew --nodes %[4]d`", id, err, s.Node.Certs, id+1)
	}
	return c, nil
}
