apiVersion: v2
name: xylem-agent
description: Xylem agents for one leaf cluster, for reaching servers behind firewalls
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: '>=1.27.0-0'
