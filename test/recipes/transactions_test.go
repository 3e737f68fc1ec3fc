//go:build e2e

package recipes_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// transactionOrders are the arguments of the programs that run the transaction recipes. Each payment inserts a row. The
// second then throws, the third loses its lock, and the fourth starts inside another transaction. The programs print
// the number of holders right after a commit, and what each payment has left behind.
const transactionOrders = " paid declined lost enclosed"

func TestDjangoRecipe_CommitOrRollback_HoldsLockUntilTransactionEnds(t *testing.T) {
	t.Parallel()
	requirePythonModule(t, "django")
	source := fillTemplate(t, "django_transaction.py", findSnippet(t, languagesPage, "transaction.atomic"))
	openPythonTerminal(t, testcluster.Start(t, 1), source).do(systemPython+" shop.py"+transactionOrders,
		"committed: holders 1",
		"paid: receipt, rows 1, lock free",
		"declined: ValueError, rows 0, lock free",
		"lost: LockLostError, rows 0, lock free",
		"enclosed: RuntimeError, rows 0, lock free")
}

func TestSpringRecipe_CommitOrRollback_HoldsLockUntilTransactionEnds(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "java", "javac")
	classPath := []string{"classes"}
	const jars = "spring3-aop spring3-beans spring3-core spring3-jdbc spring3-transaction commons-logging h2"
	for name := range strings.FieldsSeq(jars) {
		jar := "/usr/share/java/" + name + ".jar"
		if _, err := os.Stat(jar); err != nil {
			testenv.Unavailable(t, "%s is not installed (.ci/install installs it)", jar)
		}
		classPath = append(classPath, jar)
	}
	sdk, err := filepath.Abs("../../sdk/java/src/main/java")
	if err != nil {
		t.Fatal(err)
	}
	term := openTerminal(t, testcluster.Start(t, 1), testcluster.PathWithSidelock(t),
		"CLASSPATH="+strings.Join(classPath, ":"), "SDK="+sdk)
	source := fillTemplate(t, "SpringTransaction.java", findSnippet(t, languagesPage, "transactionTemplate"))
	if err := os.WriteFile(filepath.Join(term.dir, "SpringTransaction.java"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	term.do(`javac -proc:none -d classes "$SDK"/io/github/sidelock/*.java SpringTransaction.java`)
	term.do("java SpringTransaction"+transactionOrders,
		"committed: holders 1",
		"paid: receipt, rows 1, lock free",
		"declined: IllegalArgumentException, rows 0, lock free",
		"lost: LockLostException, rows 0, lock free",
		"enclosed: IllegalTransactionStateException, rows 0, lock free")
}
