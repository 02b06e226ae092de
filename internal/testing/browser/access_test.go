//go:build system

package browser

import "testing"

func TestPageShowsTokensAndRulesToAnAdmin(t *testing.T) {
	t.Parallel()
	n, _, _ := startGuardedNode(t, nil)
	sudo := func(args ...string) string {
		t.Helper()
		out, _, err := n.Sudo(t.Context(), args...)
		check(t, err)
		return out
	}
	sudo("policy", "adopt")
	admin, ci := sudo("token", "ops", "-admin"), sudo("token", "ci", "-read=<b>ci/", "-write=<b>ci/", "-ttl=7d")
	sudo("rule", "-expire=<b>ci/=30d,renew", "-quota=<b>ci/=1GiB,evict", "-public=it's%20open/", "-yes")
	p := openPage(t, n.URL("_ui/#access"))
	p.signIn(ci)
	p.sees(".placeholder", "need an admin token")
	p.lacks("nav a", "Access")
	p.click("nav a", "Top")
	p.sees("h1", "Your token's traffic")
	p.sees(".top", "ci")
	p.lacks(".top", "127.0.0.1")
	p.goTo("access")
	p.click("button", "Sign out")

	p.signIn(admin)
	p.sees("nav a", "Access")
	p.sees(".access code", "-read='<b>ci/'")
	p.sees(".access .badge.warning", "")
	p.sees(`.access [data-id="ci"]`, "127.0.0.1")
	p.look("access")
	run := func(line string) {
		t.Helper()
		shell(t, ".", n.Binary+line[len("estorajed"):], "ESTORAJED_URL="+n.URL(""), "ESTORAJED_TOKEN="+admin)
	}
	run(p.text(".access code", "-quota"))
	run(p.text(`.access [data-id^="it"] code`, "-drop"))
	run(p.text(".access code", "revoke ci"))
	p.lacks(".access", "open/")
	p.lacks(".access", "revoke ci")
	p.sees(".access code", "30d,renew")
}
