package main

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

// certsFlags are the flags of `dmalloc certs`.
type certsFlags struct {
	hosts   []string
	nodes   int
	role    string
	renew   bool
	show    bool
	browser bool
}

// certsCommand creates, renews and lists the certificates of a cluster.
func certsCommand() *cobra.Command {
	var f certsFlags
	cmd := &cobra.Command{
		Use:   "certs DIR",
		Short: "create and renew the TLS certificates of a cluster",
		Long: `Create a private certificate authority (CA) for one cluster in DIR, and issue certificates for its nodes, launcher
and clients. With --certs DIR, commands such as up, shell and bench use mutual TLS for all connections and reject
peers without a certificate from this CA.

Copy ca.crt to every host, with the certificate and key of each role that runs there, using the same path as on
this machine. Store ca.key somewhere safe: anyone who has it can issue certificates.

--renew keeps the certificates' hosts. If you add --hosts, that list replaces them, so repeat those still in use.

  dmalloc certs DIR                         create certificates for nodes on this machine
  dmalloc certs DIR --hosts alpha,10.0.0.2  create certificates for nodes on these hosts
  dmalloc certs DIR --role read-only        create DIR/read-only, which clients with that role pass to --certs
  dmalloc certs DIR --renew                 renew for one year; running nodes reload the files automatically
  dmalloc certs DIR --show                  list the certificates and their expiry dates
  dmalloc certs DIR --browser               write browser.p12, which a browser needs to open the web page`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	fl := cmd.Flags()
	fl.StringSliceVar(&f.hosts, "hosts", nil, "host names and IP addresses of the nodes, in addition to localhost, 127.0.0.1 and ::1")
	fl.IntVar(&f.nodes, "nodes", 0,
		fmt.Sprintf("number of node certificates (default %d; with --renew, the current number)", launcher.DefaultNodes))
	fl.StringVar(&f.role, "role", "", "issue a client certificate with this role into DIR/ROLE: read-only, read-write or admin")
	fl.BoolVar(&f.renew, "renew", false, "renew the certificates for one year, and create any that are missing")
	fl.BoolVar(&f.show, "show", false, "list the certificates and their expiry dates")
	fl.BoolVar(&f.browser, "browser", false, "export the client certificate and key to browser.p12, for use in a browser")
	return cmd
}

// run does what the flags select with the certificates in dir.
func (f *certsFlags) run(cmd *cobra.Command, dir string) error {
	given := cmd.Flags().Changed
	changesCertificates := f.renew || given("hosts") || given("nodes")
	switch {
	case given("role"):
		if f.show || f.browser || changesCertificates {
			return usage("--role cannot be combined with other options: it only issues a client certificate from the existing CA")
		}
		return issueRoleCertificate(dir, f.role)
	case f.show && changesCertificates:
		return usage("--show cannot be combined with --renew, --hosts or --nodes")
	case f.browser && (f.show || changesCertificates):
		return usage("--browser cannot be combined with other options: it only exports the existing client certificate to browser.p12")
	case given("nodes") && f.nodes < 1:
		return usage("invalid --nodes %d: a cluster needs at least one node", f.nodes)
	case f.browser:
		return exportForBrowser(dir)
	}

	var err error
	switch {
	case f.show: // nothing changes, and the certificates are only listed below
	case f.renew:
		err = f.renewCertificates(dir)
	default:
		err = certs.Make(dir, f.hosts, cmp.Or(f.nodes, launcher.DefaultNodes))
	}
	if err != nil {
		return certsExit(err)
	}

	lines, err := certs.Describe(dir)
	for _, line := range lines {
		fmt.Println(line)
	}
	return certsExit(err)
}

// renewCertificates renews the certificates in dir, and warns of the hosts that they no longer list.
func (f *certsFlags) renewCertificates(dir string) error {
	before := listedHosts(dir)
	if err := certs.Renew(dir, f.hosts, f.nodes); err != nil { // 0 nodes keeps the current number
		return err
	}

	after := listedHosts(dir)
	dropped := slices.DeleteFunc(before, func(host string) bool { return slices.Contains(after, host) })
	if len(dropped) > 0 {
		fmt.Fprintf(os.Stderr, "dmalloc: warning: the new certificates no longer list %s, because --hosts replaces the earlier hosts; "+
			"to keep them, renew again with all hosts in --hosts\n", strings.Join(dropped, ","))
	}
	return nil
}

// listedHosts returns the host names and IP addresses in the certificates in dir, sorted and without duplicates. It skips whatever
// is not a certificate: certs.Renew and certs.Describe report the files that matter.
func listedHosts(dir string) []string {
	var hosts []string
	files, _ := os.ReadDir(dir)
	for _, file := range files {
		if filepath.Ext(file.Name()) != ".crt" {
			continue
		}
		text, _ := os.ReadFile(filepath.Join(dir, file.Name()))
		block, _ := pem.Decode(text)
		if block == nil {
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue
		}

		hosts = append(hosts, certificate.DNSNames...)
		for _, ip := range certificate.IPAddresses {
			hosts = append(hosts, ip.String())
		}
	}

	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// issueRoleCertificate issues a client certificate with a role, and prints how to use it.
func issueRoleCertificate(dir, role string) error {
	access, err := message.ParseAccess(role)
	if err != nil {
		return usage("--role: %v", err)
	}
	path, err := certs.MakeClient(dir, access)
	if err != nil {
		return certsExit(err)
	}
	fmt.Printf("Wrote a client certificate with the role %s to %s. Copy that directory to the client, and pass it to --certs.\n",
		access, path)
	return nil
}

// exportForBrowser exports the client certificate for a browser, and prints how to import it.
func exportForBrowser(dir string) error {
	path, password, err := certs.Browser(dir)
	if err != nil {
		return certsExit(err)
	}
	fmt.Printf("Wrote the client certificate and key to %s. Import this file in your browser's certificate settings, with the password\n\n  %s\n\nThen import %s as a trusted certificate authority for websites.\n",
		path, password, filepath.Join(dir, "ca.crt"))
	return nil
}

// certsExit maps an error of package certs to an exit status.
func certsExit(err error) error {
	switch {
	case err == nil:
		return nil
	case message.CodeOf(err) == message.InvalidArgument:
		return exit{exitUsage, withoutGoName(err)}
	}
	return exit{exitFailed, withoutGoName(err)}
}

// withoutGoName removes the name of the Go function, such as certs.Make, with which an error of package certs begins.
func withoutGoName(err error) error {
	e, ok := errors.AsType[*message.Error](err)
	if !ok {
		return err
	}
	plain := *e
	plain.Op = ""
	return &plain
}

const certsUsage = "use mutual TLS for all connections, with the certificates in this directory (see dmalloc certs; default: $DMALLOC_CERTS)"

// clientOptions returns the options to connect in a role, with its certificate from a directory; "" means no certificate.
// The options include the token from the environment.
func clientOptions(dir string, role certs.Role) (client.Options, error) {
	if dir == "" {
		return client.Options{Token: environmentToken()}, nil
	}

	c, err := certs.Load(dir, role)
	if err != nil {
		// Tell the user whether the directory came from the flag or from the environment.
		source := "--certs"
		if variable := variableOf("certs"); dir == os.Getenv(variable) {
			source = variable
		}
		return client.Options{}, exit{exitUsage, fmt.Errorf("%s: %w", source, withoutGoName(err))}
	}
	return client.Options{Certs: c, Token: environmentToken()}, nil
}
