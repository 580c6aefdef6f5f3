"""Store the results of finished tasks, so that a failed job resumes where it stopped. core/ARCHITECTURE.md has the design."""
