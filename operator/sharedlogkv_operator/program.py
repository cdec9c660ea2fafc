"""Program `sharedlogkv-operator`: reads the configuration, and runs the operator until it is told to stop."""

import asyncio
import sys
from collections.abc import Mapping, Sequence

from sharedlogkv.json_logs import configure_logging
from sharedlogkv.open_files import raise_file_limit
from sharedlogkv_operator import app
from sharedlogkv_operator.config import find_unknown_variables, parse_config
from sharedlogkv_operator.core.errors import ConfigError
from sharedlogkv_operator.logs import CHATTY_LOGGERS, log
from sharedlogkv_operator.manager.election import LeaseLost
from sharedlogkv_operator.manager.watch import WatchEnded


def run(arguments: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run the program. Return the exit status: 0 after SIGTERM, 2 for invalid settings, and 1 for other errors."""
    try:
        config = parse_config(arguments, environment)
        configure_logging(config.log_level, quiet=CHATTY_LOGGERS)
        if unknown := find_unknown_variables(environment):
            log.warning("unknown environment variables are ignored", variables=unknown)
        raise_file_limit()
        asyncio.run(app.run(config))
    except ConfigError as error:
        print(f"sharedlogkv-operator: {error}", file=sys.stderr)
        return 2
    except (WatchEnded, LeaseLost) as error:
        log.exception("ended", error)
        return 1
    return 0
