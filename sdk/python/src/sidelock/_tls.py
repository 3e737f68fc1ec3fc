"""The CA certificates and the client certificate."""

from __future__ import annotations

import base64
import os
import pathlib
import re
import ssl
import time
from typing import NamedTuple, Union

from ._errors import InvalidRequestError

Path = Union[str, "os.PathLike[str]"]


class TLSFiles(NamedTuple):
    """The paths of the PEM files. Any of them implies TLS."""

    ca: Path | None = None
    cert: Path | None = None
    key: Path | None = None

    def with_defaults(self) -> TLSFiles:
        """Fills in the paths from the environment."""
        cert = self.cert
        key = self.key
        if not cert and not key:
            cert = os.environ.get("SIDELOCK_API_CLIENT_CERT")
            key = os.environ.get("SIDELOCK_API_CLIENT_KEY")
        if bool(cert) != bool(key):
            raise InvalidRequestError("set both the client certificate file and its key file, or neither")
        return TLSFiles(self.ca or os.environ.get("SIDELOCK_API_CA") or None, cert, key)


class _Loaded(NamedTuple):
    context: ssl.SSLContext
    pair: list[bytes]  # the content of the certificate file and the key file, if there are any


class TLSConfig:
    """Provides the SSLContext for each new connection. It is safe for concurrent use."""

    def __init__(self, files: TLSFiles) -> None:
        self._files = files
        self._loaded = self._load(self._read_pair())

    def context(self) -> ssl.SSLContext:
        """Returns a context with the latest client certificate.

        In the middle of a renewal, it uses the previous one. If that has expired, it raises OSError,
        which is retried, whereas the sidecar's rejection would be final.
        """
        loaded = self._loaded
        try:
            pair = self._read_pair()
            if pair != loaded.pair:
                loaded = self._loaded = self._load(pair)
        except OSError as error:
            if _has_expired(loaded.pair[0]):
                raise OSError(f"failed to load the client certificate: {error}") from error
        return loaded.context

    def _read_pair(self) -> list[bytes]:
        return [pathlib.Path(path).read_bytes() for path in (self._files.cert, self._files.key) if path]

    def _load(self, pair: list[bytes]) -> _Loaded:
        context = ssl.create_default_context(cafile=self._files.ca)
        if self._files.cert:
            # Without a password, OpenSSL would prompt for that of an encrypted key.
            context.load_cert_chain(self._files.cert, self._files.key, password="")
        return _Loaded(context, pair)


def _has_expired(pem: bytes) -> bool:
    """Reports whether the first certificate in pem is known to have expired.

    The ssl module decodes only a peer's certificate, so this looks for the two adjacent UTCTime values
    of its validity (RFC 5280, 4.1.2.5). Dates from 2050 on have another type, and count as unexpired.
    """
    block = re.search(rb"-BEGIN CERTIFICATE-+([^-]+)-+END", pem)
    validity = block and re.search(rb"\x30\x1e\x17\x0d\d{12}Z\x17\x0d(\d{12})Z", base64.b64decode(block[1]))
    if not validity:
        return False
    return validity[1].decode() <= time.strftime("%y%m%d%H%M%S", time.gmtime())
