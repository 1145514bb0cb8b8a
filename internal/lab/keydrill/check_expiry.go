package keydrill

// checkExpiry checks what the writers of expiring keys saw (KEYDRILL2, KEYDRILL3). The puts of each key are in their order.
func checkExpiry(puts []*put, clocks skews) (found findings) {
	versions := map[string]uint64{}
	for _, p := range puts {
		if p.version == 0 {
			continue
		}
		if before := versions[p.key]; p.version <= before {
			found.add(CheckExpiry, "%s got version %d after version %d", p, p.version, before)
		}
		versions[p.key] = p.version
		checkReads(p, clocks, &found)
	}
	return found
}

// checkReads reports the first read of a put that is wrong.
func checkReads(p *put, clocks skews, found *findings) {
	gone := Never
	for _, r := range p.reads {
		skew := clocks.during(p.call.start, r.call.end)
		switch {
		case r.value == 0 && p.mayExpireBy(r.call.end, clocks):
			gone = min(gone, r.call.end)
			continue
		case r.value == 0:
			found.add(CheckExpiry, "%s was gone too early, at %s; the clocks differed by at most %v", p, at(r.call.end), skew)
		case r.value != p.value:
			found.add(CheckExpiry, "%s had the value %d at %s; expected %d", p, r.value, at(r.call.end), p.value)
		case gone != Never:
			found.add(CheckExpiry, "%s was gone at %s, but came back at %s", p, at(gone), at(r.call.end))
		case p.mustExpireBy(r.call, clocks):
			found.add(CheckExpiry, "%s still existed at %s; the clocks differed by at most %v", p, at(r.call.start), skew)
		case r.left == unknownTTL || r.left == 0 && p.ttl == 0:
			continue
		case r.left == 0 || p.ttl == 0 || r.call.start+r.left > p.call.end+p.ttl+skew || r.call.end+r.left < p.call.start+p.ttl-skew:
			found.add(CheckExpiry, "the deadline of %s has changed: a read at %s reported %v left", p, at(r.call.end), r.left)
		default:
			continue
		}
		return
	}
}
