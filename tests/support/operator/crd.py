"""The CustomResourceDefinition. It is parsed once and by libyaml, because Python's parser takes most of a second."""

from typing import Any, Final

import yaml

from tools import project

CRD: Final[dict[str, Any]] = yaml.load(project.CRD.read_text(), yaml.CSafeLoader)
