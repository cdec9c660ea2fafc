"""Scripts outside the repository change a broker's settings through this name. Tests use `tools.testbed.kafka`."""

import sys

from tools.testbed import kafka

sys.modules[__name__] = kafka  # the module itself, so that a replaced function takes effect
