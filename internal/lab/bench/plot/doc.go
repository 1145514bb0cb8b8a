// Package plot draws measurements as SVG pictures for the manual. It is pure: the same values give the same bytes.
//
//	SVG     panels side by side, each with a few series over logarithmic axes
//	Ratios  one bar per ratio, with its range, to the left or right of 1 on a logarithmic axis
//
// A picture has a background of its own, so it can be read on a light page and on a dark one, and follows the reader's
// choice of colours where the browser tells it. Series differ by colour, by the shape of their points and by their names.
//
// A library such as gonum.org/v1/plot would add 8 MB of fonts and renderers to the program, and has one set of colours.
package plot
