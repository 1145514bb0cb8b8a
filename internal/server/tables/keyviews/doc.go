// Package keyviews serves PIN: point-in-time views of a range of a company's keys, from which an export reads while writers go on.
//
// A view is a copy-on-write capture of the leader's state. It costs nothing when it is opened, and then retains whatever writers
// replace. It stays on its node if the leadership moves, and is lost with the process.
//
//	KEYVIEWS1  A view contains every change that was committed before it was requested.
//	KEYVIEWS2  A node keeps at most maxViews views of each company, and releases a view that has not been read for idleLimit,
//	           or for contendedIdleLimit if another needs its place.
//	KEYVIEWS3  A slow request never replaces the view of a later one. Its client has given up on it, and may have unlocked the table.
//	KEYVIEWS4  A view of a replica that has been withdrawn for damage returns no more rows. Its client then begins again.
//
// The client makes the views of several companies agree: see Store.ReadAll in internal/client/kv. Each request has a goroutine, and
// their number is bounded.
package keyviews
