// Package work records the times at which programs believe that they hold a lock or a leadership, and checks those
// times for gaps and overlaps. The programs must run on one machine so that they share a clock. The package is not
// intended for use by other modules, and any release may change it.
package work

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// recordInterval is the time between two records of one program.
const recordInterval = 5 * time.Millisecond

// A Record states that a program believed at a given time that it was allowed to work.
type Record struct {
	Program string // name of the program's file
	Time    time.Time
	Token   uint64 // identifies the term; increases with each term
	Lost    bool   // the program lost this term
}

// WriteRecordsWhile writes a record every 5 ms until mayWork returns false. Each program needs its own file. Writes are
// unbuffered, so the records survive if the process is killed.
func WriteRecordsWhile(mayWork func() bool, file *os.File, token uint64) error {
	ticker := time.NewTicker(recordInterval)
	defer ticker.Stop()
	for mayWork() {
		if err := writeRecord(file, token, ""); err != nil {
			return err
		}
		<-ticker.C
	}
	return nil
}

// RecordLoss records that the program has noticed the loss of its term.
func RecordLoss(file *os.File, token uint64) error {
	return writeRecord(file, token, " lost")
}

func writeRecord(file *os.File, token uint64, suffix string) error {
	_, err := fmt.Fprintf(file, "%s %d%s\n", time.Now().Format(time.RFC3339Nano), token, suffix)
	return err
}

// ReadRecords returns all records in the files of a directory.
func ReadRecords(dir string) ([]Record, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		return nil, err
	}
	var all []Record
	for _, name := range files {
		records, err := readRecordFile(name)
		if err != nil {
			return nil, err
		}
		all = append(all, records...)
	}
	return all, nil
}

func readRecordFile(name string) ([]Record, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var records []Record
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		r := Record{Program: filepath.Base(name), Lost: strings.HasSuffix(lines.Text(), " lost")}
		var at string
		_, err := fmt.Sscan(lines.Text(), &at, &r.Token)
		if err == nil {
			r.Time, err = time.Parse(time.RFC3339Nano, at)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %q: %w", name, lines.Text(), err)
		}
		records = append(records, r)
	}
	return records, lines.Err()
}
