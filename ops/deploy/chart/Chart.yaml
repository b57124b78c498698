apiVersion: v2
name: tenure
description: A durable, multi-tenant platform that speaks the Redis protocol
type: application
# cargo xtask dist sets both to the version of the program.
version: 0.0.0
appVersion: latest
kubeVersion: ">= 1.31.0-0"
