route:
  receiver: staff
  group_by: [alertname]
  group_wait: 5s

receivers:
  # Add email_configs, slack_configs or webhook_configs to be called.
  - name: staff
