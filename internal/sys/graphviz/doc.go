// Package graphviz checks that the installed Graphviz can render a graph. Finding the program dot is not enough: its layouts are
// plugins, and some distributions package them separately.
package graphviz
