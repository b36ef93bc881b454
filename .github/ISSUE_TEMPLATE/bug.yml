name: Bug
description: Something does not do what the documentation says.
labels: [bug]
body:
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: For an error, paste all of it. Its message names the operation, the key and the reason.
    validations:
      required: true
  - type: textarea
    id: program
    attributes:
      label: A program that shows it
      description: The smaller, the sooner it is fixed. `Dlock.layerMemory` needs no Redis, if the bug shows there too.
      render: ts
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Of effect-dlock, effect, ioredis, Node, and Redis or Valkey
      placeholder: effect-dlock 4.0.0, effect 4.1.0, ioredis 6.0.0, Node 26, Redis 7.4
    validations:
      required: true
  - type: dropdown
    id: topology
    attributes:
      label: Redis is
      options: [one server, a primary with replicas, Sentinel, Cluster, a managed service, not involved]
