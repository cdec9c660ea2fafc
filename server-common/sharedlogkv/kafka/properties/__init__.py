"""Reads a `client.properties`, in the form of Java's client or of librdkafka.

- `parser` turns a file into a `Login`, with `tls`, `sasl` and `oauth` for its parts.
- `syntax` splits the file into settings, and `jaas` splits the value of `sasl.jaas.config`.
- `settings` hands the settings out, and collects their problems.
- `leftovers` decides which of the remaining settings are harmless.
- `key_stores` turns trust stores, key stores and keys into plain PEM, with the program `decrypt`.
- `disk` finds the named files on this machine. No other module reads a file or a variable that a user names.

No message quotes a value, except a path or the name of a class.
"""

from sharedlogkv.kafka.properties.parser import ClientProperties, parse_client_properties
from sharedlogkv.kafka.properties.settings import base_name

__all__ = ["ClientProperties", "base_name", "parse_client_properties"]
