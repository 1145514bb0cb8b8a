package sqlview

// schema creates the tables and views. Three of them describe allocations, besides extents, which has a row for each record:
//
//   - spans has a row for each block of an allocation that spans companies. home and alloc identify the allocation by its company
//     and address, and n numbers its blocks. company stores the block, at the address behind in its own window.
//   - blocks is spans, plus a row for each allocation that has only one block.
//   - allocations has a row for each allocation, with the total size and the number of its blocks.
//
// Most addresses are stored only as numbers. Their text form is a generated column, which compares numerically (see
// compareAddresses). No column is declared as a boolean or a date, because the driver would convert it to another Go type.
const schema = `
CREATE TABLE companies (
	id          INTEGER PRIMARY KEY,
	base        TEXT COLLATE address NOT NULL,
	"limit"     TEXT COLLATE address NOT NULL,
	capacity    INTEGER NOT NULL,
	used        INTEGER NOT NULL,
	leader      INTEGER,           -- NULL if there is no leader
	term        INTEGER NOT NULL,
	applied     INTEGER NOT NULL,  -- index of the last log entry that this node's replica applied
	epoch       INTEGER NOT NULL,  -- the directory's epoch
	here        INTEGER NOT NULL,  -- 1 if this node is an owner, 0 if it was one
	log_dropped INTEGER NOT NULL   -- rows trimmed from the log table
);
CREATE TABLE owners (
	company INTEGER NOT NULL,
	node    INTEGER NOT NULL,
	replica INTEGER NOT NULL,
	joining INTEGER NOT NULL,
	PRIMARY KEY (company, replica)
) WITHOUT ROWID;
CREATE TABLE nodes (
	id          INTEGER PRIMARY KEY,
	host        TEXT NOT NULL,
	address     TEXT NOT NULL,
	http        TEXT NOT NULL,
	boot        INTEGER NOT NULL,
	incarnation INTEGER NOT NULL,
	zone        TEXT NOT NULL
);
CREATE TABLE extents (
	company      INTEGER NOT NULL,
	addr         INTEGER NOT NULL,
	size         INTEGER NOT NULL,
	state        TEXT NOT NULL,
	home         TEXT COLLATE address, -- start of the allocation that this block belongs to
	home_company INTEGER,
	txn          TEXT,             -- client/seq
	acks         TEXT,             -- majority or all, if set for the allocation
	address      TEXT COLLATE address AS (printf('0x%012x', addr)),
	PRIMARY KEY (company, addr)
) WITHOUT ROWID;
CREATE TABLE spans (               -- the blocks of allocations that span several companies
	home    INTEGER NOT NULL,
	alloc   INTEGER NOT NULL,
	n       INTEGER NOT NULL,
	addr    INTEGER NOT NULL,
	size    INTEGER NOT NULL,
	company INTEGER NOT NULL,
	behind  INTEGER NOT NULL,
	PRIMARY KEY (home, alloc, n)
) WITHOUT ROWID;
CREATE TABLE log (
	seq       INTEGER PRIMARY KEY, -- the order in which this node saw the operations
	company   INTEGER NOT NULL,
	idx       INTEGER NOT NULL,
	n         INTEGER NOT NULL,    -- position within the log entry
	actor     INTEGER,
	operation TEXT NOT NULL,
	addr      INTEGER NOT NULL,
	size      INTEGER NOT NULL,
	address   TEXT COLLATE address AS (printf('0x%012x', addr)),
	line      TEXT AS ('S' || ifnull(actor, '?') || ' ' || operation || iif(addr = 0, '', ' ' || printf('0x%x', addr)))
);
CREATE INDEX log_company ON log (company, seq);
CREATE TABLE leases (
	company    INTEGER NOT NULL,
	addr       INTEGER NOT NULL,
	size       INTEGER NOT NULL,  -- bytes, whole pages
	mode       TEXT NOT NULL,     -- r shared, w exclusive
	token      INTEGER NOT NULL,
	holder     INTEGER NOT NULL,
	session    INTEGER NOT NULL,  -- identifies the holder's process
	length_ms  INTEGER NOT NULL,  -- as granted; only the leader tracks the remaining time
	write_back INTEGER NOT NULL,
	mapped     INTEGER NOT NULL,  -- 1 if programs have the region mapped; holder is then its home node
	address    TEXT COLLATE address AS (printf('0x%012x', addr)),
	PRIMARY KEY (company, token)
) WITHOUT ROWID;
CREATE TABLE watches (             -- documents that are watched through this node
	name     TEXT PRIMARY KEY,
	company  INTEGER NOT NULL,
	watchers INTEGER NOT NULL,
	rev      INTEGER,              -- latest revision seen here; NULL if none, or no such document
	fresh    INTEGER NOT NULL      -- 1 if rev is current
) WITHOUT ROWID;
CREATE TABLE documents (           -- in the companies that this node owns
	name    TEXT PRIMARY KEY,
	company INTEGER NOT NULL,
	rev     INTEGER NOT NULL,
	size    INTEGER NOT NULL,
	dirty   INTEGER NOT NULL       -- 1 if this leader has not yet logged this rev of a live document
) WITHOUT ROWID;
CREATE VIEW blocks AS
	SELECT CAST(printf('0x%012x', alloc) AS TEXT) COLLATE address AS allocation, n,
		CAST(printf('0x%012x', addr) AS TEXT) COLLATE address AS address, addr, size, company,
		CAST(printf('0x%012x', behind) AS TEXT) COLLATE address AS behind
	FROM spans
	UNION ALL
	SELECT address, 0, address, addr, size, company, address
	FROM extents e WHERE state IN ('allocated', 'freeing')
		AND NOT EXISTS (SELECT 1 FROM spans s WHERE s.home = e.company AND s.alloc = e.addr);
CREATE VIEW allocations AS
	SELECT address, addr, ifnull((SELECT sum(size) FROM spans s WHERE s.home = e.company AND s.alloc = e.addr), size) AS size,
		company, state, max(1, (SELECT count(*) FROM spans s WHERE s.home = e.company AND s.alloc = e.addr)) AS blocks, acks
	FROM extents e WHERE state IN ('allocated', 'freeing');
`

// The statements of a refresh, prepared once.
const (
	sqlNthExtent    = `SELECT addr FROM extents WHERE company = ? AND addr >= ? ORDER BY addr LIMIT 1 OFFSET ?`
	sqlDropExtents  = `DELETE FROM extents WHERE company = ? AND addr BETWEEN ? AND ?`
	sqlDropSpans    = `DELETE FROM spans WHERE home = ? AND alloc BETWEEN ? AND ?`
	sqlPutPlain     = `INSERT INTO extents (company, addr, size, state, home, home_company) SELECT ?1, key, value, 'allocated', printf('0x%012x', key), ?1 FROM json_each(?2)`
	sqlPutExtent    = `INSERT OR REPLACE INTO extents (company, addr, size, state, home, home_company, txn, acks) VALUES (?, ?, ?, ?, ?, ?, ?, ?)`
	sqlPutSpan      = `INSERT OR REPLACE INTO spans (home, alloc, n, addr, size, company, behind) VALUES (?, ?, ?, ?, ?, ?, ?)`
	sqlPutLine      = `INSERT OR REPLACE INTO log (seq, company, idx, n, actor, operation, addr, size) VALUES (?, ?, ?, ?, ?, ?, ?, ?)`
	sqlTrimLog      = `DELETE FROM log WHERE company = ? AND seq < ?`
	sqlPutCompany   = `INSERT OR REPLACE INTO companies (id, base, "limit", capacity, used, leader, term, applied, epoch, here, log_dropped) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`
	sqlClearNodes   = `DELETE FROM nodes`
	sqlPutNode      = `INSERT OR REPLACE INTO nodes (id, host, address, http, boot, incarnation, zone) VALUES (?, ?, ?, ?, ?, ?, ?)`
	sqlClearOwners  = `DELETE FROM owners`
	sqlClearLeases  = `DELETE FROM leases`
	sqlPutLease     = `INSERT OR REPLACE INTO leases (company, addr, size, mode, token, holder, session, length_ms, write_back, mapped) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`
	sqlClearWatches = `DELETE FROM watches`
	sqlPutWatch     = `INSERT OR REPLACE INTO watches (name, company, watchers, rev, fresh) VALUES (?, ?, ?, nullif(?, 0), ?)`
	sqlClearDocs    = `DELETE FROM documents`
	sqlPutDoc       = `INSERT OR REPLACE INTO documents (name, company, rev, size, dirty) VALUES (?, ?, ?, ?, ?)`
	sqlPutOwner     = `INSERT OR REPLACE INTO owners (company, node, replica, joining) VALUES (?, ?, ?, ?)`
)
