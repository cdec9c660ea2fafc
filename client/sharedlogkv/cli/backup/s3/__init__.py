"""Backups in S3 or a compatible object storage. Only this package needs boto3."""

from sharedlogkv.cli.backup.s3.objects import S3Storage

__all__ = ["S3Storage"]
