apiVersion: v2
name: regent
description: A PostgreSQL cluster with automatic failover, which keeps its state in the Kubernetes API
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.25.0-0"
