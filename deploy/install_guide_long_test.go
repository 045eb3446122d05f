//go:build long

package deploy_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// The commands of the guide install, upgrade and downgrade a package, in a copy of this machine's file system.
func TestInstallGuideUpgradesAndDowngradesPackages(t *testing.T) {
	needOverlay(t)
	// Debian's rpm has no packages in its database, and warns of itself unless it is forced.
	const prologue = `set -e
cd /packages
sudo() { "$@"; echo "installed: $(barnabas version)"; }
apt() { command apt --yes "$@"; }
rpm() { command rpm --force-debian --nodeps "$@"; }
`
	for _, tt := range []struct{ format, program, file string }{
		{"deb", "dpkg-deb", "barnabas_%s_amd64.deb"},
		{"rpm", "rpm", "barnabas-%s-1.x86_64.rpm"},
	} {
		t.Run(tt.format, func(t *testing.T) {
			tools.Need(t, tt.program)
			w := walk.Parse(append(read(t, "../docs/guides/install.md"), read(t, "../docs/guides/upgrade.md")...), tt.format)
			script := filepath.Join(t.TempDir(), "script")
			if err := os.WriteFile(script, []byte(prologue+w.Script), 0o644); err != nil {
				t.Fatal(err)
			}
			out := run(t, "unshare", "--mount", "--propagation", "private", "sh", "-c", fmt.Sprintf(overlay+`
mkdir -p root/packages/dist
cp '%[2]s' root/packages/dist
cp '%[2]s' root/packages/%[3]s
cp '%[4]s' root/packages/%[5]s
cp '%[6]s' root/packages/script
chroot root bash /packages/script
`, t.TempDir(), packageOf(t, tt.format, oldVersion), fmt.Sprintf(tt.file, "OLD"), packageOf(t, tt.format, newVersion), fmt.Sprintf(tt.file, "NEW"), script))
			out = strings.NewReplacer(oldVersion, "OLD", newVersion, "NEW").Replace(out)
			installed := walk.Walk{Want: []string{"installed: barnabas OLD", "installed: barnabas NEW", "installed: barnabas OLD"}}
			for _, err := range []error{w.Check(out), installed.Check(out)} {
				if err != nil {
					t.Errorf("%v\n%s", err, out)
				}
			}
		})
	}
}
