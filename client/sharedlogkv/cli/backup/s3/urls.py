"""URLs of the form `s3://BUCKET/KEY`."""

import re
from typing import TypedDict

from sharedlogkv.cli.errors import CommandFailed, ExitStatus


class Address(TypedDict):
    """An object or a folder, as parameters of boto3."""

    Bucket: str
    Key: str


def parse_url(url: str) -> Address:
    """Return the bucket and the key. Raises CommandFailed if the URL has credentials, which messages would show."""
    path = url.partition("://")[2]
    if re.match(r"(?s)(?!arn:)[^/]*(@|:.*@)", path):
        advice = "use s3://BUCKET/KEY, and set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        raise CommandFailed(f"the URL must not have credentials; {advice}", ExitStatus.USAGE)
    bucket, _, key = path.partition("/")
    return {"Bucket": bucket, "Key": key}
