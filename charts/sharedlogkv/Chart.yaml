apiVersion: v2
name: sharedlogkv
description: The operator that turns SharedLogKV resources into key-value stores on compacted Kafka topics
type: application
version: 0.5.0
appVersion: "0.5.0"
# The CustomResourceDefinition has CEL validation rules, which are stable since Kubernetes 1.29.
kubeVersion: ">=1.29.0-0"
keywords: [kafka, key-value, operator]
