package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Each function below parses one kind of flag value. Its error says which values are allowed. The caller adds the
// flag's name and the rejected value.

// A parser converts a flag's text to a T.
type parser[T any] = func(text string) (T, error)

// optional wraps a parser so that it also accepts the empty string, which yields the zero T.
func optional[T any](parse parser[T]) parser[T] {
	return func(text string) (T, error) {
		if text == "" {
			var zero T
			return zero, nil
		}
		return parse(text)
	}
}

// inRange wraps a parser so that it rejects values outside [low, high].
func inRange[T cmp.Ordered](parse parser[T], low, high T) parser[T] {
	return func(text string) (T, error) {
		v, err := parse(text)
		if err == nil && !(low <= v && v <= high) {
			err = fmt.Errorf("must be at least %s and at most %s", formatLimit(low), formatLimit(high))
		}
		return v, err
	}
}

// formatLimit formats a limit the way a user would type it, such as 1GiB or 10m.
func formatLimit[T cmp.Ordered](limit T) string {
	switch v := any(limit).(type) {
	case int64:
		return rules.FormatSize(v)
	case time.Duration:
		if v >= day {
			return fmt.Sprintf("%dd", v/day)
		}
		text := strings.TrimSuffix(v.String(), "m0s")
		if text != v.String() {
			text += "m"
		}
		return text
	}
	return fmt.Sprint(limit)
}

// oneOf accepts one of the given words, ignoring case. It also accepts the aliases in the given map.
func oneOf(aliases map[string]string, words ...string) parser[string] {
	return func(text string) (string, error) {
		word := strings.ToLower(text)
		if canonical, known := aliases[word]; known {
			return canonical, nil
		}
		if !slices.Contains(words, word) {
			last := len(words) - 1
			return "", fmt.Errorf("must be %s or %s", strings.Join(words[:last], ", "), words[last])
		}
		return word, nil
	}
}

func parseBool(text string) (bool, error) {
	switch strings.ToLower(text) {
	case "1", "t", "true", "y", "yes", "on":
		return true, nil
	case "0", "f", "false", "n", "no", "off":
		return false, nil
	}
	return false, errors.New("must be true or false")
}

func parseInt(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0, errors.New("not a whole number")
	}
	return n, nil
}

func powerOfTwo(limit int) parser[int] {
	return func(text string) (int, error) {
		n, err := parseInt(text)
		if err != nil || n < 1 || n > limit || bits.OnesCount(uint(n)) != 1 {
			return 0, fmt.Errorf("must be a power of two from 1 to %d", limit)
		}
		return n, nil
	}
}

func parseFloat(text string) (float64, error) {
	v, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(v) {
		return 0, errors.New("not a number")
	}
	return v, nil
}

func parseWeight(text string) (float64, error) {
	v, err := parseFloat(text)
	if err != nil || v <= 0 || v > ring.ConfiguredWeightMax {
		return 0, fmt.Errorf("must be a number above 0, at most %.0f", float64(ring.ConfiguredWeightMax))
	}
	return v, nil
}

func parsePort(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > 65535 {
		return 0, errors.New("a port is a number from 1 to 65535")
	}
	return n, nil
}

// parseRepairRate parses bytes per second, such as 20MiB or 20MiB/s. 0 means no limit.
func parseRepairRate(text string) (int64, error) {
	n, err := rules.ParseSize(strings.TrimSuffix(text, "/s"))
	if err == nil && n != 0 && n < minRepairRate {
		err = fmt.Errorf("must be at least %s, or 0 for no limit", rules.FormatSize(minRepairRate))
	}
	return n, err
}

func ParseNodeName(text string) (string, error) {
	if !regexp.MustCompile(`^[A-Za-z0-9._-]{1,63}$`).MatchString(text) {
		return "", errors.New("a name is 1 to 63 characters from A-Z a-z 0-9 . _ -")
	}
	return text, nil
}

func parseFolder(text string) (string, error) {
	if text == "" || strings.ContainsRune(text, 0) {
		return "", errors.New("not a folder's name")
	}
	return text, nil
}

func parseFileName(text string) (string, error) {
	if strings.ContainsRune(text, 0) {
		return "", errors.New("not a file's name")
	}
	return text, nil
}

// ParseHost parses an IP address or a host name.
func ParseHost(text string) (string, error) {
	if _, err := netip.ParseAddr(text); err == nil {
		return text, nil
	}
	label := `[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?`
	namePattern := regexp.MustCompile(`^` + label + `(\.` + label + `)*\.?$`)
	numeric := regexp.MustCompile(`(^|\.)[0-9]+\.?$`) // a last label of only digits means a mistyped IP address
	if len(text) > 253 || !namePattern.MatchString(text) || numeric.MatchString(text) {
		return "", fmt.Errorf("not an IP address or host name (no port, no http://, no brackets)%s", hostHint(text))
	}
	return text, nil
}

// parseHosts parses hosts that white space or commas separate.
func parseHosts(text string) ([]string, error) {
	hosts := strings.Fields(strings.ReplaceAll(text, ",", " "))
	for _, host := range hosts {
		if _, err := ParseHost(host); err != nil {
			return nil, err
		}
	}
	return hosts, nil
}

// hostHint extracts the host from text like http://h1:8000/, h1:8000 or [::1], as a hint for an error message.
func hostHint(text string) string {
	rest := text
	if _, afterScheme, found := strings.Cut(text, "://"); found {
		rest, _, _ = strings.Cut(afterScheme, "/")
	}
	h, p, err := net.SplitHostPort(rest)
	if err != nil {
		h, p = strings.Trim(rest, "[]"), ""
	}
	if h == "" || h == text || strings.ContainsAny(h, " :[]/") && net.ParseIP(h) == nil {
		return ""
	}
	if p != "" {
		return ": write " + Quote(h) + "; set the port with a separate flag"
	}
	return ": write " + Quote(h)
}

// ParseReachableHost is like ParseHost, but rejects 0.0.0.0 and ::, which other nodes cannot connect to.
func ParseReachableHost(text string) (string, error) {
	if a, err := netip.ParseAddr(text); err == nil && a.IsUnspecified() {
		return "", errors.New("nobody can connect to this address; to listen on all interfaces use -bind")
	}
	return ParseHost(text)
}

// parseBindHost parses a host to listen on. The empty host means all interfaces, as in package net.
func parseBindHost(text string) (string, error) {
	if text == "" || text == "*" {
		return "", nil
	}
	return ParseHost(text)
}

// parseEndpoint parses the address of an OTLP collector: a URL, or host:port.
func parseEndpoint(text string) (string, error) {
	errInvalid := errors.New("write http://host:4318")
	if !strings.Contains(text, "://") {
		if _, _, err := parseHostPort(text); err != nil {
			return "", errInvalid
		}
		return text, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return "", errInvalid
	}
	return text, nil
}

// parseHostPort parses host:port. An IPv6 address must be in brackets.
func parseHostPort(text string) (string, int, error) {
	h, p, err := net.SplitHostPort(text)
	if err != nil {
		return "", 0, errors.New("not host:port")
	}
	if h, err = ParseReachableHost(h); err != nil {
		return "", 0, err
	}
	n, err := parsePort(p)
	return h, n, err
}

// Quote formats a user-supplied value for a message. It quotes the value only where that is necessary, and
// shortens a long one.
func Quote(text string) string {
	const limit = 100 // bytes
	ellipsis := ""
	if len(text) > limit {
		text, ellipsis = text[:limit], "..."
	}
	if text == "" || strings.ContainsFunc(text, func(r rune) bool { return r == ' ' || !strconv.IsPrint(r) || r == '"' }) {
		text = strconv.Quote(text)
	}
	return text + ellipsis
}
