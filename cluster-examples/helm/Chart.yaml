apiVersion: v2
name: flotilla
description: A Raft-replicated event store
type: application
version: 0.10.0
appVersion: 0.10.0
