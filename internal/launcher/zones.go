package launcher

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"dmalloc/message"
)

var zoneName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// CheckZone returns an error unless name is a valid name for a zone (a group of hosts that may fail together).
func CheckZone(name string) error {
	if !zoneName.MatchString(name) {
		return message.Errorf(message.InvalidArgument, "invalid zone %s: expected up to 63 letters, digits, dots, hyphens and underscores, such as eu-west-1a", message.Quote(name))
	}
	return nil
}

// zoneOf returns the zone that the hostfile gives a host, or "".
func (c Config) zoneOf(host string) string {
	for _, h := range c.Hosts {
		if h.Zone != "" && machineKey(h.Name) == machineKey(host) { // the same machine, perhaps under another name
			return h.Zone
		}
	}
	return ""
}

// zonesOf returns Settings.Zones for a new cluster on the given hosts.
func (c Config) zonesOf(hosts []string) (zones []string) {
	for _, host := range hosts {
		zones = append(zones, c.zoneOf(host))
	}
	if slices.Max(zones) == "" { // no host has a zone
		return nil
	}
	return zones
}

// cutZone splits the argument of AddNode, "HOST" or "HOST zone=NAME", into a host and a zone, which must agree with the hostfile.
func (l *Launcher) cutZone(where string) (host, zone string, err error) {
	host, zone, found := strings.Cut(where, " zone=")
	if !found {
		return host, "", nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	listed := cmp.Or(l.cfg.zoneOf(host), zone) // the hostfile's zone; if it has none, any zone agrees
	switch {
	case host == "":
		err = message.Errorf(message.InvalidArgument, "a zone requires a host; also name the host of the new node")
	case listed != zone:
		err = message.Errorf(message.InvalidArgument, "the hostfile puts host %s in zone %s, not %s; omit the zone or choose another host", host, listed, zone)
	}
	return host, zone, cmp.Or(CheckZone(zone), err)
}
