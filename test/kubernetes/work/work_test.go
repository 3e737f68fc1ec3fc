package work

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// workRecords returns the records of a program that works between two Unix times in milliseconds.
func workRecords(program string, token uint64, from, to int) []Record {
	var records []Record
	for ms := from; ms < to; ms += 5 {
		records = append(records, Record{Program: program, Token: token, Time: time.UnixMilli(int64(ms))})
	}
	return records
}

func TestTimes_PausedLeader_CountsGapsAndOverlap(t *testing.T) {
	records := workRecords("a", 1, 0, 1000)                        // paused for 3 s
	records = append(records, workRecords("a", 1, 4000, 5000)...)  // resumes and acts as a stale leader for 1 s
	records = append(records, workRecords("b", 2, 3000, 10000)...) // its successor
	none, two := IdleAndOverlapTime(records, time.Unix(0, 0), time.Unix(12, 0))
	if want := 4 * time.Second; none != want {
		t.Errorf("idle time = %v, want %v", none, want)
	}
	if want := time.Second; two != want {
		t.Errorf("two worked for %v, want %v", two, want)
	}
}

func TestTimes_Window_ClipsRecords(t *testing.T) {
	records := append(workRecords("a", 1, 0, 5000), workRecords("b", 2, 0, 5000)...)
	none, two := IdleAndOverlapTime(records, time.Unix(1, 0), time.Unix(2, 0))
	if none != 0 || two != time.Second {
		t.Errorf("got %v and %v, want 0s and 1s", none, two)
	}
}

func TestCheck_LossBeforeNextTerm_ReturnsMargin(t *testing.T) {
	records := append(workRecords("a", 1, 0, 1000), Record{Program: "a", Token: 1, Time: time.Unix(1, 0), Lost: true})
	records = append(records, workRecords("b", 2, 1300, 2000)...)
	warned, err := CheckExclusive(GroupIntoTenures(records))
	if err != nil || warned != 300*time.Millisecond {
		t.Errorf("got %v and %v, want 300ms", warned, err)
	}
}

func TestCheck_TwoHoldersOrDecreasingTokens_Fails(t *testing.T) {
	for name, records := range map[string][]Record{
		"two holders":    append(workRecords("a", 1, 0, 1000), workRecords("b", 2, 900, 2000)...),
		"same instant":   append(workRecords("a", 1, 0, 1000), workRecords("b", 2, 995, 2000)...),
		"falling tokens": append(workRecords("a", 2, 0, 1000), workRecords("b", 1, 1100, 2000)...),
		"one token":      append(workRecords("a", 1, 0, 1000), workRecords("b", 1, 900, 2000)...),
	} {
		if _, err := CheckExclusive(GroupIntoTenures(records)); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestRecords_RoundTrip(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		file, err := os.Create(filepath.Join(dir, "web-0"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		end := time.Now().Add(18 * time.Millisecond)
		if err := WriteRecordsWhile(func() bool { return time.Now().Before(end) }, file, 7); err != nil {
			t.Fatal(err)
		}
		if err := RecordLoss(file, 7); err != nil {
			t.Fatal(err)
		}
	})
	records, err := ReadRecords(dir)
	if err != nil || len(records) != 5 {
		t.Fatalf("got %d records and %v, want 5", len(records), err)
	}
	if first := records[0]; first.Program != "web-0" || first.Token != 7 || first.Lost || !records[4].Lost {
		t.Errorf("got %+v", records)
	}
}
