# The windows are short, so that a demo shows them. Lengthen them before they wake somebody.
groups:
  - name: shop
    rules:
      - alert: HighErrorRate
        expr: |
          sum by (service) (rate(shop_http_request_duration_seconds_count{status=~"5.."}[1m]))
            / sum by (service) (rate(shop_http_request_duration_seconds_count[1m])) > 0.05
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service }} fails more than 5% of its requests"

      - alert: HighLatency
        expr: |
          histogram_quantile(0.95, sum by (service, le) (rate(shop_http_request_duration_seconds_bucket[1m]))) > 0.5
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} takes over 500 ms for more than 5% of its requests"

      - alert: StuckOrders
        expr: max(shop_oldest_open_order_age_seconds) > 60
        labels: {severity: critical}
        annotations:
          summary: An order has been neither completed nor undone for over a minute

      - alert: DeadLetters
        expr: max(shop_dead_letters) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages could not be handled: swarmctl run shop_migrate dead-letters list"
