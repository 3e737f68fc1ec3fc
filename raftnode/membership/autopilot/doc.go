// Package autopilot decides which nodes of a cluster are voters, which are non-voters, and which are removed. It also
// decides when to raise the cluster's feature level.
//
// [Decide] is a pure function that takes the cluster as seen by its leader and returns the next membership change.
// Every change leaves a quorum of healthy voters, so that the change itself and the next one can be committed. The
// rules are:
//
//   - A voter must be healthy, must not be leaving, and must be allowed to be a member. A non-voter must catch up
//     before it is promoted.
//   - The number of voters only grows to odd numbers, up to the configured number. An even number tolerates no more
//     failures than the odd number below it.
//   - The number of voters only shrinks toward the configured number. Fewer voters would put acknowledged data on
//     fewer disks.
//   - A dead voter is first replaced by a non-voter, then demoted, and removed much later if it has not returned. If
//     there is no non-voter, it remains a voter, unless so many voters are dead that the cluster would tolerate more
//     failures without them.
//   - A leaving voter is replaced if possible, then demoted, then removed. The last voter is never removed.
//   - Members with a persistent disk are always preferred. Among equals, voters and non-voters are spread across
//     zones.
//   - A better non-voter only replaces a healthy voter if all voters are healthy and the non-voter has been healthy
//     for a long time, so a node that keeps restarting causes few changes.
package autopilot
