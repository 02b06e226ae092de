package security

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

var (
	defaultPorts = map[string]uint64{"http": 80, "https": 443}
	originHost   = regexp.MustCompile(`^[a-z0-9_-]+(\.[a-z0-9_-]+)*\.?$`)
)

// ParseOrigins reads web origins that are separated by spaces or commas. It returns them as browsers write them in the
// header Origin (RFC 6454, section 6.2), so that they can be compared as strings.
func ParseOrigins(text string) (origins []string, _ error) {
	for field := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		origin, err := parseOrigin(field)
		if err != nil {
			if field != text {
				err = fmt.Errorf("%.80q: %w", field, err)
			}
			return nil, err
		}
		if !slices.Contains(origins, origin) {
			origins = append(origins, origin)
		}
	}
	return origins, nil
}

func parseOrigin(text string) (string, error) {
	u, err := url.Parse(text)
	switch {
	case strings.Contains(text, "*"):
		return "", errors.New("wildcards are not allowed: name each origin, such as https://app.example.com")
	case text == "null":
		return "", errors.New("every site can make a page with the origin null: serve your page over http or https, and name that origin")
	case err != nil || u.Scheme == "" || u.Hostname() == "":
		return "", errors.New("an origin is SCHEME://HOST or SCHEME://HOST:PORT, such as https://app.example.com")
	case u.User != nil || u.Path != "" && u.Path != "/" || strings.ContainsAny(text, "?#"):
		return "", errors.New("an origin has only a scheme, a host and a port: leave out the user, the path and the query")
	}
	host := strings.ToLower(u.Hostname())
	if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() && ip.Zone() == "" && u.Host[0] == '[' {
		host = "[" + ip.String() + "]"
	} else if !originHost.MatchString(host) {
		return "", errors.New("the host must be an IP address or a name in ASCII; write an international name in its xn-- form")
	}
	if u.Port() != "" {
		port, err := strconv.ParseUint(u.Port(), 10, 16)
		if err != nil || port == 0 {
			return "", errors.New("the port must be from 1 to 65535")
		}
		if port != defaultPorts[u.Scheme] {
			host += ":" + strconv.FormatUint(port, 10)
		}
	}
	return u.Scheme + "://" + host, nil
}
