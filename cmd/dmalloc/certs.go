package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

// certsCommand creates, renews and lists the certificates of a cluster.
func certsCommand() *cobra.Command {
	var hosts []string
	var nodes int
	var role string
	var renew, show, browser bool
	cmd := &cobra.Command{
		Use:   "certs DIR",
		Short: "create and renew the TLS certificates of a cluster",
		Long: `Create a private certificate authority (CA) for one cluster in DIR, and issue certificates for its nodes, launcher
and clients. With --certs DIR, commands such as up, shell and bench use mutual TLS for all connections and reject
peers without a certificate from this CA.

Copy ca.crt to every host, with the certificate and key of each role that runs there, using the same path as on
this machine. Store ca.key somewhere safe: anyone who has it can issue certificates.

  dmalloc certs DIR                         create certificates for nodes on this machine
  dmalloc certs DIR --hosts alpha,10.0.0.2  create certificates for nodes on these hosts
  dmalloc certs DIR --role read-only        create DIR/read-only, which clients with that role pass to --certs
  dmalloc certs DIR --renew                 renew for one year; running nodes reload the files automatically
  dmalloc certs DIR --show                  list the certificates and their expiry dates
  dmalloc certs DIR --browser               write browser.p12, which a browser needs to open the web page`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			given := cmd.Flags().Changed
			if given("role") {
				if show || browser || renew || given("hosts") || given("nodes") {
					return usage("--role cannot be combined with other options: it only issues a client certificate from the existing CA")
				}
				return forRole(args[0], role)
			}
			if show && (renew || given("hosts") || given("nodes")) {
				return usage("--show cannot be combined with --renew, --hosts or --nodes")
			}
			if browser && (show || renew || given("hosts") || given("nodes")) {
				return usage("--browser cannot be combined with other options: it only exports the existing client certificate to browser.p12")
			}
			if given("nodes") && nodes < 1 {
				return usage("invalid --nodes %d: a cluster needs at least one node", nodes)
			}
			if browser {
				return forBrowser(args[0])
			}
			err := error(nil)
			switch {
			case show:
			case renew:
				err = certs.Renew(args[0], hosts, nodes) // 0 keeps the current number
			default:
				nodes = cmp.Or(nodes, launcher.DefaultNodes)
				err = certs.Make(args[0], hosts, nodes)
			}
			var lines []string
			if err == nil {
				lines, err = certs.Describe(args[0])
			}
			for _, line := range lines {
				fmt.Println(line)
			}
			return certsExit(err)
		},
	}
	fl := cmd.Flags()
	fl.StringSliceVar(&hosts, "hosts", nil, "host names and IP addresses of the nodes, in addition to localhost, 127.0.0.1 and ::1")
	fl.IntVar(&nodes, "nodes", 0, fmt.Sprintf("number of node certificates (default %d; with --renew, the current number)", launcher.DefaultNodes))
	fl.StringVar(&role, "role", "", "issue a client certificate with this role into DIR/ROLE: read-only, read-write or admin")
	fl.BoolVar(&renew, "renew", false, "renew the certificates for one year, and create any that are missing")
	fl.BoolVar(&show, "show", false, "list the certificates and their expiry dates")
	fl.BoolVar(&browser, "browser", false, "export the client certificate and key to browser.p12, for use in a browser")
	return cmd
}

// forRole issues a client certificate with a role, and prints how to use it.
func forRole(dir, role string) error {
	access, err := message.ParseAccess(role)
	if err != nil {
		return usage("--role: %v", err)
	}
	path, err := certs.MakeClient(dir, access)
	if err != nil {
		return certsExit(err)
	}
	fmt.Printf("Wrote a client certificate with the role %s to %s. Copy that directory to the client, and pass it to --certs.\n", access, path)
	return nil
}

// forBrowser exports the client certificate for a browser, and prints how to import it.
func forBrowser(dir string) error {
	path, password, err := certs.Browser(dir)
	if err != nil {
		return certsExit(err)
	}
	fmt.Printf("Wrote the client certificate and key to %s. Import this file in your browser's certificate settings, with the password\n\n  %s\n\nThen import %s as a trusted certificate authority for websites.\n",
		path, password, filepath.Join(dir, "ca.crt"))
	return nil
}

func certsExit(err error) error {
	switch {
	case err == nil:
		return nil
	case message.CodeOf(err) == message.InvalidArgument:
		return exit{exitUsage, err}
	}
	return exit{exitFailed, err}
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
		source := "--certs"
		if variable := variableOf("certs"); dir == os.Getenv(variable) {
			source = variable
		}
		return client.Options{}, exit{exitUsage, fmt.Errorf("%s: %w", source, err)}
	}
	return client.Options{Certs: c, Token: environmentToken()}, nil
}
