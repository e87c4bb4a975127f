"""Put numbers, keys and conditions into words."""
