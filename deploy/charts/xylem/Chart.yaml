apiVersion: v2
name: xylem
description: Xylem root cluster (registries and root proxies), for reaching servers behind firewalls
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: '>=1.27.0-0'
