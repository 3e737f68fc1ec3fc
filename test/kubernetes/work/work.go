// Package work records when programs believe that they may work, and compares these times. It is
// for tests with several programs on one machine, because all must read the same clock. It is not
// for other modules: any release may change it.
package work

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// step is the time between two records of one program.
const step = 5 * time.Millisecond

// A Record says that a program believed at a time that it may work.
type Record struct {
	Program string // the name of its file
	Time    time.Time
	Token   uint64 // names the term; greater than that of the terms before
	Lost    bool   // the program lost this term
}

// Do records every 5 ms that the program may work, until may returns false. Each program has its own
// file. Each record is written at once, so it survives the end of the process.
func Do(may func() bool, file *os.File, token uint64) error {
	ticker := time.NewTicker(step)
	defer ticker.Stop()
	for may() {
		if err := write(file, token, ""); err != nil {
			return err
		}
		<-ticker.C
	}
	return nil
}

// Lose records that the program has noticed the loss of its term.
func Lose(file *os.File, token uint64) error {
	return write(file, token, " lost")
}

func write(file *os.File, token uint64, end string) error {
	_, err := fmt.Fprintf(file, "%s %d%s\n", time.Now().Format(time.RFC3339Nano), token, end)
	return err
}

// Read returns all records in the files of a directory.
func Read(dir string) ([]Record, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		return nil, err
	}
	var all []Record
	for _, name := range files {
		records, err := read(name)
		if err != nil {
			return nil, err
		}
		all = append(all, records...)
	}
	return all, nil
}

func read(name string) ([]Record, error) {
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
