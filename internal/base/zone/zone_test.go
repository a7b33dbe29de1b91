package zone

import (
	"archive/zip"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/testutil/testsize"
)

// observed returns what a function can see of t.
func observed(t time.Time) string {
	return fmt.Sprint(t, t.Location(), t.IsDST(), t.AddDate(0, 4, 0), t.AddDate(-30, 7, 0), t.AddDate(40, 0, 1))
}

var winter = time.Date(2026, 3, 1, 23, 30, 0, 0, time.UTC)

// database returns the zone files of the Go release.
func database(t *testing.T) *zip.ReadCloser {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	files, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = files.Close() })
	return files
}

func TestNames(t *testing.T) {
	const released = 598
	if sum := sha256.Sum256([]byte(strings.Join(names()[:released], "\n"))); hex.EncodeToString(sum[:8]) != "d6d4d69ee31bf1fa" {
		t.Errorf("the first %d names are persisted, but their checksum has changed to %x", released, sum[:8])
	}
	for _, f := range database(t).File {
		if _, ok := numbers()[f.Name]; !ok {
			t.Errorf("append %s to names.txt", f.Name)
		}
	}
}

func TestLocationsAreKept(t *testing.T) {
	all := []*time.Location{
		time.UTC, time.Local, time.FixedZone("", 0), time.FixedZone("UTC", 0), time.FixedZone("", -3601), time.FixedZone("CET", 3600),
		time.FixedZone("Beijing Time", 8*3600), time.FixedZone("Europe/Berlin", 3600), time.FixedZone("far", -maxOffset),
	}
	for _, name := range names() {
		loc, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, loc)
	}
	for _, loc := range all {
		for _, at := range []time.Time{{}, winter, winter.AddDate(0, 5, 0), winter.AddDate(500, 0, 0)} {
			want := at.In(loc)
			z, err := Of(want)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := z.In(at); err != nil || observed(got) != observed(want) {
				t.Errorf("%s became %s, %v", observed(want), observed(got), err)
			}
			if parsed, err := Parse(z.String()); err != nil || observed(at.In(parsed)) != observed(want) {
				t.Errorf("%s became the text %q, which is %v, %v", observed(want), z, parsed, err)
			}
		}
	}
}

// A location without the name of its rules, as that of a copied /etc/localtime, is found by them.
func TestUnnamedRules(t *testing.T) {
	testsize.Large(t)
	files := database(t)
	for _, name := range []string{"UTC", "Europe/Berlin", "America/Sao_Paulo", "Australia/Lord_Howe", "Asia/Kathmandu"} {
		data, _ := fs.ReadFile(files, name)
		loc, err := time.LoadLocationFromTZData("Local", data)
		if err != nil {
			t.Fatal(err)
		}
		z, err := Of(winter.In(loc))
		if got, _ := z.In(winter); err != nil || observed(got) != observed(winter.In(loc)) {
			t.Errorf("%s: %s became %s, %v", name, observed(winter.In(loc)), observed(got), err)
		}
	}
	data, _ := fs.ReadFile(files, "Europe/Berlin")
	// A zone file ends with the rule for the years after its last change. Another edition may have another.
	iran, _ := fs.ReadFile(files, "Asia/Tehran")
	edition, _ := time.LoadLocationFromTZData("/usr/share/zoneinfo/Asia/Tehran", []byte(strings.Replace(string(iran), "<+0330>-3:30", "<+0400>-4:00", 1)))
	z, err := Of(winter.In(edition))
	if got, _ := z.In(winter); err != nil || z.String() != "Asia/Tehran" || got.Format(time.RFC3339) != "2026-03-02T03:30:00+04:00" {
		t.Errorf("another edition: %v in %v, %v", got, z, err)
	}
	invented, _ := time.LoadLocationFromTZData("Mine", []byte(strings.ReplaceAll(string(data), "CEST", "MINE")))
	if _, err := Of(winter.In(invented)); err == nil || !strings.Contains(err.Error(), "time.LoadLocation") {
		t.Errorf("invented rules: %v", err)
	}
}

// A host with another edition of the rules shows the writer's clock.
func TestOtherEdition(t *testing.T) {
	data, _ := fs.ReadFile(database(t), "Europe/Helsinki")
	edition, _ := time.LoadLocationFromTZData("Europe/Berlin", data)
	z, err := Of(winter.In(edition))
	if got, _ := z.In(winter); err != nil || got.Format(time.RFC3339) != "2026-03-02T01:30:00+02:00" {
		t.Errorf("got %v, %v", got, err)
	}
}

// A local time is the same in a process with another local zone.
func TestOtherHost(t *testing.T) {
	if os.Getenv("ZONE_TEST_WRITER") != "" {
		z, err := Of(winter.Local())
		fmt.Printf("%x|%s|%v|", z[:], observed(winter.Local()), err)
		return
	}
	for _, tz := range []string{"", "America/New_York", ":Asia/Kolkata"} {
		writer := exec.Command(os.Args[0], "-test.run=^TestOtherHost$")
		writer.Env = append(os.Environ(), "ZONE_TEST_WRITER=1", "TZ="+tz)
		out, err := writer.Output()
		if err != nil {
			t.Fatal(err)
		}
		parts := strings.Split(string(out), "|")
		z, _ := hex.DecodeString(parts[0])
		if got, err := Zone(z).In(winter); err != nil || observed(got) != parts[1] {
			t.Errorf("TZ=%s: %s became %s, %v", tz, out, observed(got), err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"", "+01:00", "-00:00:01 x", "Europe/Berlin Local", "+1:0", "../etc"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		loc, err := Parse(text)
		if err != nil {
			return
		}
		if z, err := Of(winter.In(loc)); err == nil {
			if got, err := z.In(winter); err != nil || got.Format(time.RFC3339) != winter.In(loc).Format(time.RFC3339) {
				t.Errorf("%q: %v became %v, %v", text, winter.In(loc), got, err)
			}
		}
	})
}
