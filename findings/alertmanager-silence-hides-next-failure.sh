#!/usr/bin/env bash
# Topic: Monitoring
# Alertmanager 0.35.1: an alert that fires again after a silence is not notified for hours.
#
# Expected by most people: a silence of one hour mutes notifications for one hour. If the alert
# fires again later, Alertmanager notifies the receiver at once.
#
# Observed: the database fails at 10:00, and Alertmanager notifies the receiver. An operator
# silences the alert from 10:05 to 11:05, and repairs the database at 10:30. At 11:30 the database
# fails again. The next notification is sent at 14:05. Without the silence, it is sent at 11:30.
#
# Source: needsUpdate in notify/dedup_stage.go compares the firing alerts with the last
# notification. If they are equal, it waits for repeat_interval, which is 4 hours by default. An
# alert that is resolved during a silence stays in the notification log as firing. The feature flag
# muted-alerts-in-nflog changes that.
set -euo pipefail

version=v0.35.1
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >silence_test.go <<'GO'
package finding

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/alertmanager/alert"
	"github.com/prometheus/alertmanager/config"
	"github.com/prometheus/alertmanager/dispatch"
	"github.com/prometheus/alertmanager/eventrecorder"
	"github.com/prometheus/alertmanager/featurecontrol"
	"github.com/prometheus/alertmanager/inhibit"
	"github.com/prometheus/alertmanager/nflog"
	"github.com/prometheus/alertmanager/notify"
	"github.com/prometheus/alertmanager/provider/mem"
	"github.com/prometheus/alertmanager/silence"
	"github.com/prometheus/alertmanager/silence/silencepb"
	"github.com/prometheus/alertmanager/template"
	"github.com/prometheus/alertmanager/timeinterval"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const configuration = `
route:
  receiver: phone
  group_by: [alertname]
receivers:
- name: phone
`

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A phone prints the notifications that it gets.
type phone struct{}

func (phone) Notify(_ context.Context, alerts ...*alert.Alert) notify.NotifyVerdict {
	fmt.Printf("  %s notification: %s\n", time.Now().UTC().Format("15:04"), alerts[0].Status())
	return notify.NotifyVerdict{}
}

func (phone) SendResolved() bool { return true }

func run(t *testing.T, silenced bool, features string) {
	ctx := t.Context()
	logger := slog.New(slog.DiscardHandler)
	recorder := eventrecorder.NopRecorder()
	registry := prometheus.NewRegistry()
	flags, err := featurecontrol.NewFlags(logger, features)
	check(t, err)
	config, err := config.Load(configuration)
	check(t, err)
	alerts, err := mem.NewAlerts(ctx, 30*time.Minute, 0, nil, logger, recorder, registry, flags)
	check(t, err)
	defer alerts.Close()
	log, err := nflog.New(nflog.Options{Retention: 120 * time.Hour, Metrics: registry})
	check(t, err)
	silences, err := silence.New(silence.Options{Retention: 120 * time.Hour, Metrics: registry})
	check(t, err)
	inhibitor := inhibit.NewInhibitor(alerts, nil, logger, recorder)
	go inhibitor.Run()
	defer inhibitor.Stop()
	intervener := timeinterval.NewIntervener(nil)
	pipeline := notify.NewPipelineBuilder(registry, flags, recorder).New(
		map[string][]notify.Integration{"phone": {notify.NewIntegration(phone{}, phone{}, "phone", 0, "phone")}},
		func() time.Duration { return 0 }, inhibitor, silence.NewSilencer(silences, logger, recorder),
		intervener, log, nil)
	templates, err := template.FromGlobs(nil)
	check(t, err)
	dispatcher := dispatch.NewDispatcher(alerts, dispatch.NewRoute(config.Route, nil), pipeline, intervener,
		func(d time.Duration) time.Duration { return d }, 30*time.Second, nil, logger, recorder, nil, templates)
	go dispatcher.Run(time.Now())
	defer dispatcher.Stop()

	at := func(hour, minute int) time.Time { return time.Date(2000, 1, 1, hour, minute, 0, 0, time.UTC) }
	put := func(start, end time.Time) {
		labels := model.LabelSet{"alertname": "database down"}
		state := model.Alert{Labels: labels, StartsAt: start, EndsAt: end}
		check(t, alerts.Put(ctx, alert.New(state, time.Now(), false)))
	}
	time.Sleep(time.Until(at(10, 0)))
	put(at(10, 0), time.Time{})
	time.Sleep(time.Until(at(10, 5)))
	if silenced {
		check(t, silences.Set(ctx, &silencepb.Silence{
			Matchers: []*silencepb.Matcher{{Name: "alertname", Pattern: "database down"}},
			StartsAt: timestamppb.New(at(10, 5)),
			EndsAt:   timestamppb.New(at(11, 5)),
		}))
	}
	time.Sleep(time.Until(at(10, 30)))
	put(at(10, 0), at(10, 30))
	time.Sleep(time.Until(at(11, 30)))
	put(at(11, 30), time.Time{})
	time.Sleep(time.Until(at(15, 0)))
}

func TestSilence(t *testing.T) {
	for _, test := range []struct {
		name     string
		silenced bool
		features string
	}{
		{"without a silence", false, ""},
		{"with a silence from 10:05 to 11:05", true, ""},
		{"with the silence and the feature flag", true, "muted-alerts-in-nflog"},
	} {
		fmt.Println(test.name + ":")
		synctest.Test(t, func(t *testing.T) { run(t, test.silenced, test.features) })
	}
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/prometheus/alertmanager@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "Alertmanager $version"
output=$(go test -vet=off -count=1 -v . | grep -e ':$' -e notification) || { go test -vet=off .; exit 1; }
echo "$output"
expected='without a silence:
  10:00 notification: firing
  10:30 notification: resolved
  11:30 notification: firing
with a silence from 10:05 to 11:05:
  10:00 notification: firing
  14:05 notification: firing
with the silence and the feature flag:
  10:00 notification: firing
  11:30 notification: firing'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
