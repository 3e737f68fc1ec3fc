"""The pytest plugin, which pytest finds through the package's entry point."""

from collections.abc import Iterator

import pytest

from .testing import Sidecar


@pytest.fixture
def sidelock_sidecar() -> Iterator[Sidecar]:
    """A real one-node sidecar without any locks. See sidelock.testing.Sidecar."""
    with Sidecar() as sidecar:
        yield sidecar
