package signed

import (
	"crypto/sha256"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// A register has MinReplicas, which tolerate one faulty replica, or MaxReplicas, which tolerate two.
const (
	MinReplicas = 4
	MaxReplicas = 7
	maxPermits  = 5 // Quorum(MaxReplicas)
)

// MaxFaulty returns f, the number of Byzantine or dead replicas that n replicas tolerate.
func MaxFaulty(n int) int { return (n - 1) / 3 }

// Quorum returns the quorum size for n replicas, which is ceil((n+f+1)/2). Any two such quorums share f+1 replicas, and
// therefore a correct one (SIGNED1).
func Quorum(n int) int { return (n + MaxFaulty(n) + 2) / 2 }

// Trust holds the members and keys from one version of the directory, and checks signatures and certificates against them. It
// must not be modified once it is in use.
type Trust struct {
	Cluster   string
	Directory uint64 // the directory's epoch
	Registers message.Registers
	Verify    Verifier
	Without   Rule // test hook: the safety rule that a simulation disables; zero in production

	signers []message.Signer                     // all past and present members, with the epochs in which they were members
	members map[message.PublicKey]message.Member // the owner of each signer's key
	writers map[message.PublicKey]bool           // the registered writers; true if the writer is banned
}

// NewTrust returns the Trust for a directory.
func NewTrust(d *message.Directory, verify Verifier) *Trust {
	t := &Trust{
		Cluster:   d.Settings.Cluster,
		Directory: d.Epoch,
		Registers: d.Registers,
		Verify:    verify,
		signers:   d.Signers,
		members:   make(map[message.PublicKey]message.Member, len(d.Signers)),
		writers:   make(map[message.PublicKey]bool, len(d.Writers)),
	}

	for _, s := range d.Signers {
		if s.Key != (message.PublicKey{}) { // a zero key means that the member's key is not known
			t.members[s.Key] = s.Member
		}
	}
	for _, w := range d.Writers {
		t.writers[w.Key] = w.ShutOut
	}
	return t
}

// Groups returns the replicas of a register: one group or, during a membership change, the old and the new.
func (t *Trust) Groups(id message.RegisterID) registers.Groups {
	return ring.Groups(t.Registers, ring.Shard(id))
}

// Member returns the member that owns a key.
func (t *Trust) Member(key message.PublicKey) (m message.Member, known bool) {
	m, known = t.members[key]
	return m, known
}

// Knows reports whether a member's key is known.
func (t *Trust) Knows(m message.Member) bool {
	return slices.ContainsFunc(t.signers, func(s message.Signer) bool {
		return s.Member == m && s.Key != (message.PublicKey{})
	})
}

// MayWrite returns nil if a key may get permits (SIGNED7). The error is Missing if the key is not listed.
func (t *Trust) MayWrite(key message.PublicKey) error {
	banned, listed := t.writers[key]
	switch {
	case !listed:
		return message.Errorf(message.Missing,
			"the key of writer %.8s is not registered in the directory; a client must register its key before it writes", key.Writer())
	case banned && t.Without != ShutOut:
		return message.Errorf(message.Forbidden,
			"writer %.8s is blocked; run `reg admit %.8s` to let it write again", key.Writer(), key.Writer())
	}
	return nil
}

// Sign returns s signed with key.
func (t *Trust) Sign(key Key, s Statement) Statement {
	s.By = key.Public()
	s.Sig = key.Sign(t.digest(s))
	return s
}

// digest returns the hash that the signature of s covers. It includes the register, so that a certificate for one register is
// not valid for another (SIGNED3). Only the test hook leaves the register out.
func (t *Trust) digest(s Statement) Digest {
	inCertificate := s.Claim <= Permitted // Written or Permitted
	if t.Without == NameRegister && inCertificate {
		s.Register = message.RegisterID{}
	}
	return s.digest(t.Cluster)
}

// signed reports whether s has a valid signature of the key s.By.
func (t *Trust) signed(s Statement) bool { return t.Verify(s.By, t.digest(s), s.Sig) }

// quorum returns the quorum size of a group.
func (t *Trust) quorum(group []message.Member) int {
	if t.Without == LargeQuorums {
		return registers.Quorum(len(group))
	}
	return Quorum(len(group))
}

// missingVotes returns how many more signers are needed for a quorum in every group. keys are those that have signed so far. A
// key counts once, and only for the groups that its member belongs to. The result is the largest shortfall of any group.
func (t *Trust) missingVotes(groups registers.Groups, keys []message.PublicKey) (maxMissing int) {
	for _, group := range groups {
		need := t.quorum(group)
		for i, key := range keys {
			m, known := t.members[key]
			if !known || !slices.Contains(group, m) {
				continue
			}
			duplicate := slices.Contains(keys[:i], key)
			if !duplicate || t.Without == CountOnce {
				need--
			}
		}
		maxMissing = max(maxMissing, need)
	}
	return maxMissing
}

// certifiers returns the replicas that could issue permits for a register in an epoch. It repeats the placement of the register
// on the hash ring, with the members and the layout of that epoch.
func (t *Trust) certifiers(id message.RegisterID, epoch uint64) []message.Member {
	var members []message.Member
	for i := range t.signers {
		if t.signers[i].In(epoch) {
			members = append(members, t.signers[i].Member)
		}
	}
	return ring.Replicas(ring.Shard(id), members, t.Registers.LayoutAt(epoch))
}

// checkSignatures returns what is wrong with a certificate regardless of the membership, or "".
func (t *Trust) checkSignatures(id message.RegisterID, c *Certificate) string {
	if t.Without == CheckCertificates {
		return ""
	}

	// The tag must name the writer whose key is in the certificate.
	validTag := c.Tag.TS != 0 && c.Tag.Writer == c.Writer.By.Writer()
	if !validTag || !t.written(c.statement(id, Written, c.Writer)) {
		return "the writer did not sign it"
	}

	if len(c.Permits) < Quorum(MinReplicas) { // too few for any membership; certified checks the exact number
		return "it lacks a quorum of permits"
	}
	for _, p := range c.Permits {
		if !t.signed(c.statement(id, Permitted, p)) {
			return "one of its permits is forged"
		}
	}
	return ""
}

// written reports whether a writer's statement has a valid signature. Unlike signed, it obeys the test hook CheckWriters.
func (t *Trust) written(s Statement) bool { return t.Without == CheckWriters || t.signed(s) }

// certified reports whether the permits of a certificate come from a quorum of the replicas that the register had in the epoch
// of the certificate. It must have no more permits than that. A key that this directory does not know yet does not count. The
// caller has already verified the signatures.
func (t *Trust) certified(id message.RegisterID, c *Certificate) bool {
	if t.Without == CheckCertificates {
		return true
	}

	keys := make([]message.PublicKey, len(c.Permits))
	for i, p := range c.Permits {
		keys[i] = p.By
	}
	if t.Without == NameEpoch {
		return t.anyEpoch(id, keys)
	}

	epoch := c.Tag.Op // in a signed register, Op is the epoch in which the permits were issued (SIGNED8)
	group := t.certifiers(id, epoch)
	if epoch > t.Registers.Epoch || len(keys) != t.quorum(group) {
		return false
	}
	return t.missingVotes(registers.Groups{group}, keys) == 0
}

// Check returns nil if a record may be accepted and stored (SIGNED3). An error with the code Missing means that the signatures
// are valid, but that this directory does not know their keys as a quorum. A newer directory may know them.
func (t *Trust) Check(id message.RegisterID, r *Record) error {
	why := t.checkSignatures(id, &r.Certificate)
	if why == "" && r.Digest != sha256.Sum256(r.Value) && t.Without != CheckValues {
		why = "its bytes differ from those that were signed"
	}

	switch {
	case why != "":
		return message.Errorf(message.Forbidden, "value of %s with tag %s rejected: %s", id, r.Tag, why)
	case len(r.Value) > message.MaxSigned:
		return TooLong(id, len(r.Value))
	case !t.certified(id, &r.Certificate):
		return message.Errorf(message.Missing,
			"value of %s with tag %s rejected: its permits do not come from a quorum of its replicas", id, r.Tag)
	}
	return nil
}

// TooLong returns the error for a value that leaves no space for its signatures.
func TooLong(id message.RegisterID, size int) error {
	return message.Errorf(message.InvalidArgument, "the value for %s is %d bytes, but the limit for a signed register is %s",
		id, size, message.SizeText(message.MaxSigned))
}
