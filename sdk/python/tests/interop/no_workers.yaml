distributed:
  scheduler:
    no-workers-timeout: 500ms
