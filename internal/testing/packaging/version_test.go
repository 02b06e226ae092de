package packaging

import (
	"os/exec"
	"strings"
	"testing"
)

func TestPackageVersionsAreValidInDebian(t *testing.T) {
	for _, tc := range []struct{ described, time, want string }{
		{"9e826c7", "20261218155338", "0+20261218155338.9e826c7-1"},
		{"1234567-dirty", "20261218155338", "0+20261218155338.1234567.dirty-1"},
		{"v1.2.0-rc1", "20270101000000", "1.2.0~rc1-1"},
		{"v1.2.0-rc1-3-g9e826c7", "20270102000000", "1.2.0~rc1+20270102000000.9e826c7-1"},
		{"v1.2.0", "20270103000000", "1.2.0-1"},
		{"v1.2.0-dirty", "20270103000000", "1.2.0+20270103000000.dirty-1"},
		{"v1.2.0-14-g9e826c7", "20270104000000", "1.2.0+20270104000000.9e826c7-1"},
		{"v1.2.0-15-g1234567-dirty", "20270105000000", "1.2.0+20270105000000.1234567.dirty-1"},
		{"v1.2.1", "20270106000000", "1.2.1-1"},
	} {
		got, err := exec.Command("../../../packaging/deb/version.sh", tc.described, tc.time).CombinedOutput()
		if err != nil || strings.TrimSpace(string(got)) != tc.want {
			t.Errorf("version.sh %s %s = %s, %v; want %s", tc.described, tc.time, got, err, tc.want)
		}
	}
}
