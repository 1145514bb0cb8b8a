package top

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// rate formats a per-second rate, such as 950, 12.5k or 310k.
func rate(n uint64) string { return short(n, 1000, 100, "", "k", "M", "G", "T", "P", "E") }

// size formats a number of bytes, such as 1.5M or 310M.
func size(n uint64) string {
	if n == 0 {
		return "-"
	}
	return short(n, 1024, 10, "", "K", "M", "G", "T", "P", "E")
}

// short formats a number with a unit suffix. Each unit is step times the previous one. A scaled value below decimalBelow gets one
// decimal.
func short(n, step, decimalBelow uint64, units ...string) string {
	unit := 0
	whole := n
	rest := uint64(0)
	for whole >= step {
		rest = whole % step
		whole /= step
		unit++
	}

	if unit > 0 && whole < decimalBelow {
		return fmt.Sprintf("%d.%d%s", whole, rest*10/step, units[unit])
	}
	return strconv.FormatUint(whole, 10) + units[unit]
}

// latency formats a latency that is given in microseconds. 0 means that nothing was measured.
func latency(us uint64) string {
	switch {
	case us == 0:
		return "-"
	case us < 1000:
		return fmt.Sprintf("%d µs", us)
	case us < 10_000:
		return fmt.Sprintf("%d.%d ms", us/1000, us%1000/100)
	case us < 10_000_000:
		return fmt.Sprintf("%d ms", us/1000)
	}
	return fmt.Sprintf("%d s", us/1_000_000)
}

// age formats a duration that is given in milliseconds.
func age(ms int64) string {
	d := time.Duration(max(ms, 0)) * time.Millisecond
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Hours()))
	default:
		return fmt.Sprintf("%d days", int(d.Hours()/24))
	}
}

// ids lists numbers: 0 1 3.
func ids[T fmt.Stringer](all []T) string {
	if len(all) == 0 {
		return "-"
	}
	words := make([]string, len(all))
	for i, x := range all {
		words[i] = x.String()
	}
	return strings.Join(words, " ")
}

// share scales part/all to a width. A non-zero part gets at least one column.
func share(part, all uint64, width int) int {
	if part == 0 || all == 0 {
		return 0
	}
	scaled := int(float64(part) / float64(all) * float64(width))
	return min(max(scaled, 1), width)
}

func percent(part, all uint64) string {
	if all == 0 {
		return "-"
	}
	if part > 0 && part < all/100 {
		return "<1%"
	}
	return fmt.Sprintf("%.0f%%", 100*float64(part)/float64(all))
}

// usageBar draws part/all as a bar of the given width, such as "###.......".
func usageBar(part, all uint64, width int) string {
	n := share(part, all, width)
	return strings.Repeat("#", n) + strings.Repeat(".", width-n)
}

// sparkline draws values as a row of bars, with the newest on the right. peak is the value of the highest bar.
func sparkline(all []uint64, peak uint64, width int, utf8 bool) string {
	levels := []rune("▁▂▃▄▅▆▇█")
	if !utf8 {
		levels = []rune("_.:-=+*#")
	}
	if len(all) > width {
		all = all[len(all)-width:]
	}

	out := []rune(strings.Repeat(" ", width-len(all)))
	for _, x := range all {
		level := min(share(x, peak, len(levels)), len(levels)-1)
		out = append(out, levels[level])
	}
	return string(out)
}
