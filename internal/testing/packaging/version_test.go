package packaging

import (
	"os/exec"
	"strings"
	"testing"
)

func TestPackageVersionsAscend(t *testing.T) {
	older := "0+20261226213312.79037c4-1" // release 0.3
	for _, tc := range []struct{ described, time, want string }{
		{"0.4+9e826c7", "20261218155338", "0.4+20261218155338.9e826c7-1"},
		{"0.4+1234567-dirty", "20261219000000", "0.4+20261219000000.1234567.dirty-1"},
		{"0.10+1234567", "20270101000000", "0.10+20270101000000.1234567-1"},
		{"1.0-rc1+9e826c7", "20270102000000", "1.0~rc1+20270102000000.9e826c7-1"},
		{"1.0+1234567", "20270103000000", "1.0+20270103000000.1234567-1"},
	} {
		if err := exec.Command("dpkg", "--compare-versions", older, "lt", tc.want).Run(); err != nil {
			t.Errorf("%s does not count as newer than %s: %v", tc.want, older, err)
		}
		older = tc.want
		got, err := exec.Command("../../../packaging/deb/version.sh", tc.described, tc.time).CombinedOutput()
		if err != nil || strings.TrimSpace(string(got)) != tc.want {
			t.Errorf("version.sh %s %s = %s, %v; want %s", tc.described, tc.time, got, err, tc.want)
		}
	}
}
