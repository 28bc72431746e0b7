# Schedules: jobs that the managers run at set times.
#
#   swarmctl deploy cron -c specs/schedules.yml   nothing runs yet
#   swarmctl job ls                               when each runs next
#   swarmctl job run --now cron_report            run one now, and see its output
#   swarmctl explain cron_sync                    its last run, and how many were skipped
#   swarmctl service ps cron_sync                 its past runs
version: "3.13"

services:
  # Every night. After an outage it is made up, but not during the working day.
  report:
    image: swarm-demo/probe:1
    command: ["echo", "the report is written"]
    deploy:
      x-schedule:
        cron: "30 2 * * *"
        timezone: Europe/Berlin
        catch_up: 4h
        timeout: 1h

  # Due every 20 seconds, but it takes 25: every other run is skipped.
  sync:
    image: swarm-demo/probe:1
    command: ["sleep", "25"]
    deploy:
      x-schedule:
        cron: "@every 20s"
        overlap: skip
        history: 3
