// Package top is the full-screen view of a cluster. It renders a picture.State, and does not assess the cluster's health itself.
//
//	WatchPicture ─▶ history ─▶ State ─┐                     ┌─▶ the terminal, by bubbletea
//	keys ─▶ model ─▶ View ────────────┴─▶ Frame ─▶ text ────┴─▶ `top --once`
//	          └─▶ a shell command, such as `kill 2 --for 30s`, whose result appears in the footer
//
// Frame is a pure function, so it is tested with golden files. One table of key bindings (keys.go) defines the footer, the help
// screen and the keys' actions.
//
//	TOP1  No state makes a frame wider or higher than its screen.
//	TOP2  Control characters in text from nodes are escaped before they reach the terminal.
//	TOP3  The terminal is restored, however the view ends.
//	TOP4  The last ten minutes can be rewound. They are stored as deltas, in at most 32 MiB.
//	TOP5  The fault keys are disabled until the user enables them. A fault that costs a company its majority needs confirmation.
//
// Run starts one goroutine that watches the cluster and one per running command, and waits for all of them. Bubbletea has
// goroutines of its own, and only this package imports it.
//
// # Terms
//
//	state       the cluster at one time: a picture.State. Package picture defines it.
//	frame       one rendered screen
//	verdict     the sentence that sums up the cluster's health, and ends with advice
//	span, cell  a span is text in one style; a cell is the spans of one table cell
//	room        the number of lines, or of columns in a table, that a part of the frame may use
//	rewound     of the view: it shows a recorded state instead of the live one
//	trend       a node's recent operations per second, drawn as a sparkline
//	fault keys  the keys that kill, pause or cut off a node; View.Break enables them
//	tab         one of the four screens: overview, companies, events and faults
//	dropOrder   of a table's column: a narrow screen drops the columns with the highest values first, and never those with 0
//
// A width or a height of 0 means no limit. `top --once` prints a frame of unlimited height.
//
// The methods that draw belong to the type frame, which embeds the picture.State, the View and the lines drawn so far. So
// f.Nodes is from the state, f.Tab and f.Row are from the view, and f.add appends a line. word and styled make a cell from a
// text, and cols measures a text in terminal columns.
package top
