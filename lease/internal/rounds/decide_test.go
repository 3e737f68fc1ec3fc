package rounds

import (
	"slices"
	"testing"
	"time"
)

func afterAttempt(h History, req Request, exit uint8) History {
	next, _ := h.Finish(&req, *NextAttempt(&h.Latest, &req, "web:1", "n1", 0), &exit, 0)
	return next
}

func TestDecide(t *testing.T) {
	monday := Request{Name: "mon", Job: "backup", Schedule: "daily"}
	done := afterAttempt(History{}, monday, 0)
	failed := afterAttempt(History{}, monday, 1)
	tuesdayDone := afterAttempt(failed, Request{Name: "tue", Schedule: "daily"}, 0)
	late := Request{Name: "mon", Schedule: "daily", RetryWindow: time.Minute, StartDelay: time.Hour}
	for _, tc := range []struct {
		name    string
		history History
		running *Round
		req     Request
		want    Decision
	}{
		{"first round", History{}, nil, monday, Allowed},
		{"done", done, nil, monday, AlreadyDone},
		{"failed", failed, nil, monday, NoAttemptsLeft},
		{"attempts left", failed, nil, Request{Name: "mon", MaxAttempts: 2}, Allowed},
		{"running again", failed, &Round{Request: monday}, monday, Allowed},
		{"rerun of a failure", failed, nil, Request{Name: "mon", Rerun: true}, Allowed},
		{"rerun of a success", done, nil, Request{Name: "mon", Rerun: true}, AlreadyDone},
		{"rerun of an earlier round", tuesdayDone, nil, Request{Name: "mon", Rerun: true}, NoAttemptsLeft},
		{"rerun of an unknown round", done, nil, Request{Name: "sun", Rerun: true}, UnknownRound},
		{"other schedule", done, nil, Request{Name: "9:00", Schedule: "hourly"}, ScheduleMismatch},
		{"changed schedule", done, nil, Request{Name: "9:00", Schedule: "hourly", PreviousSchedule: "daily"}, Allowed},
		{"other job", done, nil, Request{Name: "mon", Job: "report"}, JobMismatch},
		{"other job in an earlier round", tuesdayDone, nil, Request{Name: "mon", Job: "report"}, JobMismatch},
		{"late repeat", done, nil, late, Repeated},
	} {
		if got := tc.history.Decide(tc.running, &tc.req, "web:2"); got != tc.want {
			t.Errorf("%s: got decision %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestFinish_DoesNotModifyHistory(t *testing.T) {
	earlier := []Outcome{{NameHash: HashName("mon"), State: Failed}}
	h := History{Latest: Round{Request: Request{Name: "tue"}, State: Done}, Earlier: slices.Clone(earlier)}
	afterAttempt(h, Request{Name: "mon"}, 0)
	if !slices.Equal(h.Earlier, earlier) {
		t.Errorf("earlier rounds changed from %v to %v", earlier, h.Earlier)
	}
}
