package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"dmalloc/certs"
	"dmalloc/message"
)

// certificate loads the certificate of a node, or returns nil if the cluster has none. An error includes advice that is
// specific to its cause.
func (s *standalone) certificate(id message.NodeID) (*certs.Config, error) {
	dir := s.Node.Certs
	c, err := loadCertificate(dir, id)
	if err == nil {
		return c, nil
	}

	// Loading has failed. Find the most helpful explanation.
	missing := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	why := err.Error()
	if e, ok := errors.AsType[*message.Error](err); ok {
		plain := &message.Error{Code: e.Code, Text: e.Text, Err: e.Err} // without the name of the Go function
		why = plain.Error()
	}

	name := "node-" + id.String()
	switch {
	case missing("."):
		return nil, message.Errorf(message.InvalidArgument, "cannot load the certificates: directory %s does not exist; set --certs to a directory with the files that `dmalloc certs` created", dir)
	case !missing("ca.crt") && missing(name+".crt"):
		why = fmt.Sprintf(
			"%s has no %s.crt; copy %[2]s.crt and %[2]s.key from the directory that has ca.key (`dmalloc certs DIR --renew --nodes %[3]d` creates them there)",
			dir, name, id+1)
	}
	return nil, message.Errorf(message.InvalidArgument, "cannot load the certificate of node %s: %s", id, why)
}
