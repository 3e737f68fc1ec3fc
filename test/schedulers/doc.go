// Package schedulers tests the Python package's modules for Celery beat and APScheduler with the real schedulers. It
// contains only tests. The package is not intended for use by other modules, and any release may change it.
package schedulers
