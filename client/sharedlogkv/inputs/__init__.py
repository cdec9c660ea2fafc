"""Parsers for everything that people type or save. All programs use them, so a form that works once works everywhere.

| module | reads |
|---|---|
| `typed` | durations, sizes, words and paths |
| `addresses` | the URL of a store, lists of brokers, and the origin of a web page |
| `settings` | the flags and environment variables of the replica and the operator |
| `saved` | the content of a file or a Secret: text, passwords, tokens and PEM |
| `der` | the parts of a binary certificate |
| `certificate_names` | the host names in a certificate |
| `files` | files, and TLS contexts made from them |

A parser raises `ValueError`. Its message has no subject, so that the caller can put the input's name before it:
`is empty` becomes `ca.crt is empty`. It never quotes a secret.

Only `certificate_names` needs more than the standard library, and only `files` does IO.
"""
