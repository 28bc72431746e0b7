#!/bin/sh
echo sourced
