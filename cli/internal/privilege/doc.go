// Package privilege lets a command that was started as root work in a directory that another user controls. Checking
// for symbolic links would not be enough, because that user can add one after the check.
package privilege
