package rules

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

const (
	day    = 24 * time.Hour
	ttlMin = time.Second
	ttlMax = 36500 * day
)

var (
	errTimeForm = errors.New("write a time such as 30s, 15m, 12h, 7d, 2w or 1y")
	errTTLForm  = fmt.Errorf("%w, or never", errTimeForm)
	errTTLRange = errors.New("the time must be from 1s to 36500d, or never")
)

// timeUnits are the units that time.ParseDuration lacks. There is none for months, because their lengths differ.
var timeUnits = map[string]time.Duration{
	"sec": time.Second, "second": time.Second, "min": time.Minute, "minute": time.Minute, "hour": time.Hour,
	"d": day, "day": day, "w": 7 * day, "week": 7 * day, "y": 365 * day, "year": 365 * day,
}

var timePart = regexp.MustCompile(`^(\d+\.?\d*|\.\d+) ?([a-zµμ]+) ?`)

// ParseDuration parses a time such as 30s, 1h30m, 7d, 2w, 1y or "90 days". A year has 365 days. Only 0 needs no unit.
// A time beyond the range of the type becomes its largest value.
func ParseDuration(text string) (total time.Duration, err error) {
	for first := true; first || text != ""; first = false {
		if text = strings.TrimPrefix(text, "+"); text == "0" {
			break
		}
		part := timePart.FindStringSubmatch(text)
		if part == nil {
			return 0, errTimeForm
		}
		unit := cmp.Or(timeUnits[part[2]], timeUnits[strings.TrimSuffix(part[2], "s")])
		if len(part[2]) == 2 || unit == 0 { // "ms" is no plural, and neither is "ds"
			if unit, err = time.ParseDuration("1" + part[2]); err != nil {
				return 0, errTimeForm
			}
		}
		total, text = time.Duration(scale(part[1], int64(unit), int64(total))), text[len(part[0]):]
	}
	return total, nil
}

// scale returns a decimal number times a unit, plus a rest, rounded down. It is exact up to the largest int64.
func scale(number string, unit, plus int64) int64 {
	r, _ := new(big.Rat).SetString(number) // the callers have matched it
	n := new(big.Int).Mul(r.Num(), big.NewInt(unit))
	if n.Quo(n, r.Denom()).Add(n, big.NewInt(plus)); !n.IsInt64() {
		return math.MaxInt64
	}
	return n.Int64()
}

// LacksUnit reports whether text is a bare number.
func LacksUnit(text string) bool { return text != "" && strings.Trim(text, "0123456789.") == "" }

// ParseTTL is ParseDuration for a lifetime. A bare number is seconds. For "never" it returns 0.
func ParseTTL(text string) (time.Duration, error) {
	if text == "never" {
		return 0, nil
	}
	if LacksUnit(text) {
		text += "s"
	}
	switch ttl, err := ParseDuration(text); {
	case err != nil || strings.Contains(text, "+"):
		return 0, errTTLForm
	case ttl < ttlMin || ttl > ttlMax:
		return 0, errTTLRange
	default:
		return ttl, nil
	}
}

// parseKeep refuses "never": it could mean never to keep a version, or never to drop one.
func parseKeep(text string) (time.Duration, error) {
	keep, err := ParseTTL(text)
	if text != "none" && (err != nil || keep == 0) {
		return 0, errors.New("write a time from 1s to 36500d, such as 12h or 90d, or none to keep nothing")
	}
	return keep, nil
}

// FormatTTL formats a time that is not zero as ParseTTL reads it, such as 1d12h.
func FormatTTL(ttl time.Duration) (text string) {
	for i, unit := range []time.Duration{day, time.Hour, time.Minute} {
		if ttl >= unit {
			text += fmt.Sprintf("%d%c", int64(ttl/unit), "dhm"[i])
			ttl %= unit
		}
	}
	if ttl > 0 {
		text += ttl.String()
	}
	return text
}

// FormatAge rounds a time to one unit, such as "41 s" or "18 min".
func FormatAge(d time.Duration) string {
	switch {
	case d < 100*time.Second:
		return fmt.Sprintf("%.0f s", max(d.Seconds(), 1))
	case d < 100*time.Minute:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 2*day:
		return fmt.Sprintf("%.1f h", d.Hours())
	}
	return fmt.Sprintf("%.0f days", d.Hours()/24)
}

// quotaMin is far above what a forgotten unit gives.
const quotaMin = 16 << 10

func parseQuota(text string) (q Quota, err error) {
	if text == "none" {
		return q, nil
	}
	if q.Bytes, err = ParseSize(text); err == nil && q.Bytes < quotaMin {
		err = fmt.Errorf("a quota is at least %s, or none", FormatSize(quotaMin))
	}
	return q, err
}

// unitLetters begin the units of sizes. Each is 1024 or 1000 times the one before.
const unitLetters = "KMGTP"

var sizeForm = regexp.MustCompile(`^(\d+(?:\.\d+)?)[\s\v\x85\p{Z}]*(?:B|([` + unitLetters + `])(|IB?|B))?$`)

// ParseSize parses a size in bytes. 64MiB, 64M and 67108864 are the same; 64MB is 64,000,000.
func ParseSize(text string) (int64, error) {
	errInvalid := errors.New("write a size such as 64MiB, 10GB or 67108864")
	part := sizeForm.FindStringSubmatch(strings.ToUpper(strings.TrimRightFunc(text, unicode.IsSpace)))
	if part == nil || part[2] == "" && strings.Contains(part[1], ".") { // 1.000 may mean a thousand
		return 0, errInvalid
	}
	base, unit := int64(1024), int64(1)
	if part[3] == "B" {
		base = 1000
	}
	for range strings.Index(" "+unitLetters, part[2]) {
		unit *= base
	}
	if n := scale(part[1], unit, 0); n < math.MaxInt64 || part[1] == fmt.Sprint(n) && unit == 1 {
		return n, nil
	}
	return 0, errInvalid
}

// FormatSize formats n exactly, in the unit that gives the smallest whole number.
func FormatSize(n int64) string {
	least, unit := n, " bytes"
	for base, suffix := range map[int64]string{1024: "iB", 1000: "B"} {
		for i, rest := 0, n; i < len(unitLetters) && rest != 0 && rest%base == 0; i++ {
			if rest /= base; rest < least {
				least, unit = rest, unitLetters[i:i+1]+suffix
			}
		}
	}
	return fmt.Sprint(least) + unit
}

// SpellSize is FormatSize with the number of bytes, so that GB and GiB can be told apart.
func SpellSize(n int64) string {
	if text := FormatSize(n); strings.HasSuffix(text, "B") {
		return fmt.Sprintf("%s (%d bytes)", text, n)
	}
	return FormatSize(n)
}

// SpellTime returns a time in words, such as "1 day 12 hours". So nobody takes minutes for months.
func SpellTime(d time.Duration) string {
	var words []string
	for i, unit := range []time.Duration{day, time.Hour, time.Minute, time.Second} {
		count := float64(d / unit)
		if unit == time.Second {
			count = d.Seconds()
		}
		word := strconv.FormatFloat(count, 'f', -1, 64) + " " + []string{"day", "hour", "minute", "second"}[i]
		if count != 1 {
			word += "s"
		}
		if d %= unit; count != 0 || unit == time.Second && words == nil {
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}

// FormatQuota is FormatBytes, except that a round size such as 10GB is shown as it was given.
func FormatQuota(n int64) string {
	if text := FormatSize(n); n != 0 && n%1000 == 0 && !strings.HasSuffix(text, "iB") {
		return text[:len(text)-2] + " " + text[len(text)-2:]
	}
	return FormatBytes(n)
}

// FormatBytes formats n for people, rounded to a tenth of its unit.
func FormatBytes(n int64) string {
	size, unit := float64(n), 0
	for units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}; ; unit++ {
		if size < 1024 || unit == len(units)-1 {
			return strings.TrimSuffix(fmt.Sprintf("%.1f", size), ".0") + " " + units[unit]
		}
		size /= 1024
	}
}
