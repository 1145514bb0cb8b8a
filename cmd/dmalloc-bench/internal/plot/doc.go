// Package plot draws measurements as SVG pictures for the manual. It is pure: equal input gives identical output.
//
//	SVG     panels side by side, each with a few series over logarithmic axes
//	Ratios  one bar per ratio, with its range, to the left or right of 1 on a logarithmic axis
//
// Each picture has its own background, so it is legible on light and dark pages, and it follows prefers-color-scheme if the
// browser supports that. Series differ by colour, marker shape and name.
//
// A library such as gonum.org/v1/plot would add 8 MB of fonts and renderers to the program, and has one set of colours.
package plot
