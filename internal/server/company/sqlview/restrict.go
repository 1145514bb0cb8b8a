//go:build cgo

package sqlview

import "github.com/mattn/go-sqlite3"

// restrict makes a connection read-only, and limits the size of its statements and values.
func restrict(c *sqlite3.SQLiteConn) error {
	limits := map[int]int{
		sqlite3.SQLITE_LIMIT_LENGTH:              maxValue,
		sqlite3.SQLITE_LIMIT_SQL_LENGTH:          maxValue,
		sqlite3.SQLITE_LIMIT_COLUMN:              500,
		sqlite3.SQLITE_LIMIT_EXPR_DEPTH:          200,
		sqlite3.SQLITE_LIMIT_COMPOUND_SELECT:     100,
		sqlite3.SQLITE_LIMIT_ATTACHED:            0,
		sqlite3.SQLITE_LIMIT_LIKE_PATTERN_LENGTH: 1000,
	}
	for limit, value := range limits {
		c.SetLimit(limit, value)
	}
	c.RegisterAuthorizer(authorize)
	return collate(c)
}

// recursive is SQLITE_RECURSIVE, which the driver does not name.
const recursive = 33

// authorize is SQLite's authorizer callback. It denies every action that is not known to be a read. That includes transactions,
// which would block all refreshes, and ATTACH, which opens files.
func authorize(action int, name, arg, _ string) int {
	switch action {
	case sqlite3.SQLITE_SELECT, sqlite3.SQLITE_READ, recursive:
		return sqlite3.SQLITE_OK
	case sqlite3.SQLITE_FUNCTION:
		if arg != "load_extension" {
			return sqlite3.SQLITE_OK
		}
	case sqlite3.SQLITE_PRAGMA:
		switch name {
		case "table_info", "table_xinfo", "table_list", "index_list", "index_info":
			return sqlite3.SQLITE_OK
		}
	}
	return sqlite3.SQLITE_DENY
}

// forbidden reports whether a query failed because of restrict.
func forbidden(err error) bool {
	e, ok := err.(sqlite3.Error)
	return ok && (e.Code == sqlite3.ErrAuth || e.Code == sqlite3.ErrReadonly)
}

// outOfMemory reports whether SQLite has reached heapLimit.
func outOfMemory(err error) bool {
	e, ok := err.(sqlite3.Error)
	if !ok {
		return false
	}
	ioNoMemory := sqlite3.ErrIoErr.Extend(12) // SQLITE_IOERR_NOMEM, which the driver does not name
	return e.Code == sqlite3.ErrNomem || e.Code == sqlite3.ErrFull || e.ExtendedCode == ioNoMemory
}
