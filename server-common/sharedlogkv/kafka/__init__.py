"""Knowledge about Kafka that the operator and the replica share. The client and `slkv get` do not import it."""
