// Package localhost identifies this machine's names and addresses from its local configuration: the host name, the addresses of
// its interfaces, and the entries of /etc/hosts for those addresses. It never queries DNS, so no third party can add a name.
// Listen opens a port, unless another program already serves it.
//
// Next: package launcher, which runs local nodes without a host agent, and package web, which accepts requests for these names.
package localhost
