apiVersion: v2
name: qed
description: A verifiable append-only event log, with the agents that watch it
type: application
version: 1.0.0
appVersion: 1.0.0
