"""An encrypted log (ADR 50). It wraps any other log, and everything above it sees plain records.

| module | job |
|---|---|
| `log` | the wrapper: opens the log, and passes each batch through the cipher |
| `preamble` | the plain records at the beginning: they name the first key, and keep earlier releases out |
| `record_cipher` | the format of a record; the treatment of forged records |
| `xaes` | the cipher |

`log/keyring.py` has the keys, and `log/displacements.py` the names that forged records displace. They stand outside
of this package, so that a plain store does not load `cryptography`.
"""
