// Package autopilot decides who votes in a group, who is a spare, and who is removed.
//
// [Decide] is a pure function. It takes the group as its Raft leader sees it, and returns the
// next change. Every change leaves a majority of healthy voters, so that it can be committed,
// and the next one too:
//
//   - A voter must be healthy, must not be leaving, and must be allowed to be a member. A spare
//     must catch up before it votes.
//   - The number of voters grows only to odd numbers, up to the wanted number. An even number
//     survives no more failures than the odd number below it.
//   - The number of voters shrinks only towards the wanted number. Fewer voters would mean that
//     acknowledged data is on fewer disks.
//   - A spare replaces a dead voter first. The dead voter is demoted, and removed much later if
//     it has not returned. Without a spare it stays a voter, unless so many are dead that the
//     group would survive more failures without them.
//   - A leaving voter is replaced if possible, then demoted, then removed. The last voter
//     stays.
//   - A member with a permanent disk comes before one without, in every choice. Among equals, voters
//     and spares are spread over zones.
//   - A better spare takes the place of a healthy voter only if all voters are healthy, and if it has
//     been healthy for long. So a sidecar that is restarted again and again causes few changes.
package autopilot
