// Work stands for a job under a lock. `work NAME COUNT` appends NAME to the file "steps" COUNT times, 20 ms apart.
package main

import (
	"log"
	"os"
	"strconv"
	"time"
)

func main() {
	count, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	steps, err := os.OpenFile("steps", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	for range count {
		if _, err := steps.WriteString(os.Args[1]); err != nil {
			log.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
