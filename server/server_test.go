package server

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/peer/mtls"
	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestExpiryAlarms_APIKey_IsRaisedUntilKeyIsExtended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fake time starts on 2000-01-01
		alarms, ring := new(alarm.Set), new(keys.Keyring)
		registerExpiryAlarms(alarms, func() []mtls.CertExpiry { return nil }, ring)
		expireOn := func(date string) {
			file := strings.Replace(apitest.AuthFile, "{name: team,", "{name: team, expires: "+date+",", 1)
			if err := ring.Load([]byte(file)); err != nil {
				t.Fatal(err)
			}
		}
		want := func(when string, raised bool) {
			if got := alarms.Active(); alarm.Contains(got, alarm.APIKeyExpiring) != raised {
				t.Errorf("%s: got alarms %v", when, got)
			}
		}
		expireOn("2001-01-01")
		want("a year before the expiry", false)
		time.Sleep(364 * 24 * time.Hour)
		want("two days before the expiry", true)
		expireOn("2002-01-01")
		want("after the extension", false)
	})
}
